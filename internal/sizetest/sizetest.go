// Package sizetest selects between the two test tiers. Plain `go test ./...` is the quick tier. With ATOLL_LONG=1 the
// tests run at full size, and the slow ones run too.
//
// The functions take a testing.TB so that they can't be called during package initialization: Go's test cache only
// records the environment variables that a running test reads.
package sizetest

import (
	"os"
	"strconv"
	"testing"
)

const variable = "ATOLL_LONG"

// Long reports whether the long tier is on.
func Long(tb testing.TB) bool {
	tb.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return false
	}
	long, err := strconv.ParseBool(text)
	if err != nil {
		tb.Fatalf("%s=%q: want 1 or 0", variable, text)
	}
	return long
}

// Pick returns the size for the current tier.
func Pick[T any](tb testing.TB, quick, long T) T {
	tb.Helper()
	if Long(tb) {
		return long
	}
	return quick
}

// LongOnly skips the test in the quick tier.
func LongOnly(tb testing.TB) {
	tb.Helper()
	if !Long(tb) {
		tb.Skipf("long tier: set %s=1", variable)
	}
}
