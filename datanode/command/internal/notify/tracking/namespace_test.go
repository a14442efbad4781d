package tracking

import (
	"slices"
	"testing"
)

// TestPrefixesAreNotWalked: adding or removing a connection's prefixes doesn't visit those of other connections. The test plants a prefix
// without updatePrefixes, whose length any pass over all prefixes would pick up.
func TestPrefixesAreNotWalked(t *testing.T) {
	var ns Namespace
	a, b := new(tracker), new(tracker)
	expect := func(want ...int) {
		t.Helper()
		if !slices.Equal(ns.lengths, want) {
			t.Errorf("the lengths are %v, want %v", ns.lengths, want)
		}
	}
	ns.updatePrefixes(a, []string{"aaa", "b"}, true)
	ns.prefixes["bystander"] = map[*tracker]struct{}{new(tracker): {}}
	ns.updatePrefixes(b, []string{"aaa", "cc", "d"}, true)
	expect(1, 2, 3)
	ns.updatePrefixes(b, []string{"aaa", "cc", "d"}, false)
	expect(1, 3)
	ns.updatePrefixes(a, []string{"aaa", "b"}, false)
	expect()
}
