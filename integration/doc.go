// Package integration holds black-box tests, which start the real program and use it as clients and operators do.
// The harness is in internal/cluster. Subjects with their own tools or test data are in the packages below this one.
package integration
