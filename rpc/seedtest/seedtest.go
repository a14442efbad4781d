// Package seedtest provides random seeds for tests, so that one environment variable can reproduce any test run.
package seedtest

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// variable is the environment variable for the seed. The rapid library reads the same variable.
const variable = "RAPID_SEED"

// Seed returns the number in RAPID_SEED, or a random one if the variable isn't set. It logs the number.
func Seed(tb testing.TB) uint64 {
	tb.Helper()
	seed := rand.Uint64()
	if text := os.Getenv(variable); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			tb.Fatalf("%s: %v", variable, err)
		}
	}
	tb.Logf("%s=%d", variable, seed)
	return seed
}
