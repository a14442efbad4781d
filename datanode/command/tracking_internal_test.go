package command

import (
	"slices"
	"testing"
)

// TestPrefixesAreNotWalked: a connection's prefixes cost the same however many other connections have. The table holds a prefix that was never enlisted, whose
// length any walk over all prefixes would find.
func TestPrefixesAreNotWalked(t *testing.T) {
	var tr tracking
	a, b := new(tracker), new(tracker)
	expect := func(want ...int) {
		t.Helper()
		if !slices.Equal(tr.lengths, want) {
			t.Errorf("the lengths are %v, want %v", tr.lengths, want)
		}
	}
	tr.enlist(a, []string{"aaa", "b"}, true)
	tr.prefixes["bystander"] = map[*tracker]struct{}{new(tracker): {}}
	tr.enlist(b, []string{"aaa", "cc", "d"}, true)
	expect(1, 2, 3)
	tr.enlist(b, []string{"aaa", "cc", "d"}, false)
	expect(1, 3)
	tr.enlist(a, []string{"aaa", "b"}, false)
	expect()
}
