package simulation

import (
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// Tiers chooses the simulations that run below the long tier, in a package that has many. It lists full names, as go test prints
// them. Of a test with a listed case, the other cases are left to the long tier. A test without one runs from the medium tier on.
// The lists don't apply with -run or -skip.
type Tiers struct {
	Quick, Medium []string
}

// packageTiers is nil unless the package's TestMain calls Main.
var packageTiers *Tiers

// Main is like cluster.Main, and applies the tiers to each call of Run. It fails if a simulation of the quick tier is missing.
func Main(m *testing.M, tiers Tiers) {
	packageTiers = &tiers
	if enabled() {
		for _, name := range tiers.Quick {
			cluster.RecordCase(name, false)
		}
	}
	cluster.Main(m)
}

// skipIfLater skips a simulation that belongs to a later tier.
func (tiers *Tiers) skipIfLater(t *testing.T) {
	t.Helper()
	cluster.RecordCase(t.Name(), true)
	test, _, _ := strings.Cut(t.Name(), "/")
	var cases []string
	for _, name := range slices.Concat(tiers.Quick, tiers.Medium) {
		if subtest, ok := strings.CutPrefix(name, test+"/"); ok {
			cases = append(cases, subtest)
		}
	}
	if len(cases) > 0 {
		cluster.LongOnlyExcept(t, cases...)
	}
	if !slices.Contains(tiers.Quick, t.Name()) {
		sizetest.MediumOrLong(t)
	}
}
