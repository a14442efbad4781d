// Package planted proves that the tests can fail: it plants bugs in the product and requires that a test catches each.
//
// The product contains no trace of the bugs. The -overlay flag of go test compiles all of them into one build, and an
// environment variable turns one on at a time:
//
//	go test ./integration/planted -planted -v
package planted
