// Package exectest has the helpers that the tests of several packages share when they run commands through an executor.
// It builds on package commandtest, which provides the node, and whose exported names are released.
//
// A helper that only one package needs stays in that package's test files.
package exectest
