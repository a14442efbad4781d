package sizetest

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/atolldb/atoll/rpc/seedtest"
)

// Sample returns n of the cases in the quick tier, and all of them in the other tiers. They keep their order. The test's seed
// chooses them.
func Sample[T any](tb testing.TB, n int, cases []T) []T {
	tb.Helper()
	if !Quick(tb) || len(cases) <= n {
		return cases
	}
	chosen := rand.New(rand.NewPCG(seedtest.Seed(tb), 0)).Perm(len(cases))[:n]
	slices.Sort(chosen)
	sample := make([]T, n)
	for i, index := range chosen {
		sample[i] = cases[index]
	}
	return sample
}
