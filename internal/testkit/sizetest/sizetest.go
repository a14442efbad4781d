// Package sizetest selects between the three test tiers:
//
//   - Without a variable, .ci/test and `go test ./...` run the quick tier.
//   - ATOLL_MEDIUM=1 adds the tests that take seconds each, at the same small sizes. .ci/run runs this tier.
//   - ATOLL_LONG=1 runs all tests, with full sizes and full products. .ci/long runs this tier.
//
// The functions take a testing.TB so that they can't be called during package initialization: Go's test cache only
// records the environment variables that a running test reads.
package sizetest

import (
	"os"
	"strconv"
	"testing"
)

const (
	mediumVariable = "ATOLL_MEDIUM"
	longVariable   = "ATOLL_LONG"
)

// Long reports whether the long tier is on.
func Long(tb testing.TB) bool {
	tb.Helper()
	return isOn(tb, longVariable)
}

// Quick reports whether neither the medium nor the long tier is on.
func Quick(tb testing.TB) bool {
	tb.Helper()
	return !isOn(tb, mediumVariable) && !Long(tb)
}

func isOn(tb testing.TB, variable string) bool {
	tb.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return false
	}
	on, err := strconv.ParseBool(text)
	if err != nil {
		tb.Fatalf("%s=%q: want 1 or 0", variable, text)
	}
	return on
}

// Pick returns long in the long tier, and small in the others.
func Pick[T any](tb testing.TB, small, long T) T {
	tb.Helper()
	if Long(tb) {
		return long
	}
	return small
}

// MediumOrLong skips the test in the quick tier.
func MediumOrLong(tb testing.TB) {
	tb.Helper()
	if Quick(tb) {
		tb.Skipf("medium tier: set %s=1", mediumVariable)
	}
}

// LongOnly skips the test unless the long tier is on.
func LongOnly(tb testing.TB) {
	tb.Helper()
	if !Long(tb) {
		tb.Skipf("long tier: set %s=1", longVariable)
	}
}
