package released

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
)

// TestUpgradeWithZones gives each node its zone together with the new program, while the cluster can't store zones yet.
func TestUpgradeWithZones(t *testing.T) {
	if !*upgrades {
		t.Skip("needs -upgrade: it builds the released program")
	}
	r := releaseOf(4)
	m := newMixed(t, r.build(t), r.format)
	for _, p := range slices.Concat(m.data, m.meta) {
		p.Args = append(p.Args, "--zone", "east")
		m.upgrade(p)
	}
	for kind, want := range map[string]int{"meta": len(m.meta), "node": len(m.data)} {
		m.meta[0].RetryUntil("listing all zones", func(context.Context) error {
			out, _, err := m.meta[0].CLI(kind, "list", "-o", "json")
			if err == nil && strings.Count(out, `"east"`) != want {
				return errors.New(out)
			}
			return err
		})
	}
	m.check()
}
