package simulation

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

// Tiers chooses the simulations that run below the long tier, in a package that has many. It lists full names, as go test prints
// them. Of a test with a listed case, the other cases are left to the long tier. A test without one runs from the medium tier on.
// With -run, all simulations that it names run in any tier.
type Tiers struct {
	Quick, Medium []string
}

// selection is nil unless the package's TestMain calls Main.
var selection *selector

type selector struct {
	tiers Tiers

	mu      sync.Mutex
	reached map[string]bool
	medium  bool // A test has run in the medium or the long tier.
}

// Main is like cluster.Main, and applies the tiers. It fails if they name a simulation that doesn't exist.
func Main(m *testing.M, tiers Tiers) {
	selection = &selector{tiers: tiers, reached: map[string]bool{}}
	status := cluster.Main(m)
	if status != 0 || isFlagSet("test.run") || isFlagSet("test.skip") || isFlagSet("test.list") {
		return
	}
	if missing := selection.missing(); len(missing) > 0 {
		fmt.Fprintln(os.Stderr, "FAIL: the tiers in TestMain name simulations that were not reached:", missing)
		os.Exit(1)
	}
}

func isFlagSet(name string) bool { return flag.Lookup(name).Value.String() != "" }

// skipIfLater skips a simulation that belongs to a later tier.
func (s *selector) skipIfLater(t *testing.T) {
	t.Helper()
	if isFlagSet("test.run") {
		return
	}
	quick := sizetest.Quick(t)
	s.mu.Lock()
	s.reached[t.Name()] = true
	s.medium = !quick
	s.mu.Unlock()

	test, _, _ := strings.Cut(t.Name(), "/")
	isCaseOfTest := func(name string) bool { return strings.HasPrefix(name, test+"/") }
	switch {
	case slices.Contains(s.tiers.Quick, t.Name()):
	case !slices.Contains(s.tiers.Medium, t.Name()) && slices.ContainsFunc(slices.Concat(s.tiers.Quick, s.tiers.Medium), isCaseOfTest):
		sizetest.LongOnly(t)
	default:
		sizetest.MediumOrLong(t)
	}
}

func (s *selector) missing() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	names := slices.Clone(s.tiers.Quick)
	if s.medium {
		names = append(names, s.tiers.Medium...)
	}
	return slices.DeleteFunc(names, func(name string) bool { return s.reached[name] })
}
