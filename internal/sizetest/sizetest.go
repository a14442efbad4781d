// Package sizetest selects between the two test tiers. Plain `go test ./...` is the quick tier. With ATOLL_LONG=1 the
// tests run at full size, and the slow ones run too.
//
// The functions take a testing.TB so that they can't be called during package initialization: Go's test cache only
// records the environment variables that a running test reads.
//
// A test that never asks for the tier is the same in both. If ATOLL_TIER_LOG names a file, each top-level test that asks
// appends its name to it, and .ci/run repeats only those tests in the long tier. So a test must ask by itself, and not rely
// on an answer that another test or a child process got.
package sizetest

import (
	"errors"
	"os"
	"strconv"
	"strings"
	"testing"
)

const (
	variable    = "ATOLL_LONG"
	logVariable = "ATOLL_TIER_LOG"
)

// Long reports whether the long tier is on.
func Long(tb testing.TB) bool {
	tb.Helper()
	if path := os.Getenv(logVariable); path != "" {
		test, _, _ := strings.Cut(tb.Name(), "/")
		if err := appendLine(path, test); err != nil {
			tb.Fatalf("%s: %v", logVariable, err)
		}
	}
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

// appendLine uses a single write, because the test processes of all packages share the file.
func appendLine(path, line string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(line + "\n")
	return errors.Join(err, f.Close())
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
