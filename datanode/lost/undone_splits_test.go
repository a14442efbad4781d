package lost

import (
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The log names a child's writes only if it has the split. Otherwise any of the child's keys may be newer than its parent's.
func TestUndoneSplitListsChangedOrAllKeys(t *testing.T) {
	const split, keys = 10, 2*undonePageKeys + 1
	for name, c := range map[string]struct {
		move       uint64
		hasLog     bool
		isComplete bool
	}{
		"the log has the split":     {split, true, true},
		"the child has moved since": {split + 1, true, false},
		"the log is gone":           {split, false, false},
	} {
		k := newFixture(t, vfs.NewMem())
		k.arrive(c.move)
		k.Fill(0, keys)
		k.Fill(0, faultLost)
		child := &undoneChild{id: listedID, copy: k.Store.CopyState(listedID), positions: map[keyID]int{}}
		b := &undoneBuilder{manager: k.m, store: k.Store, namespace: 7, split: split, children: []*undoneChild{child}}
		if c.hasLog {
			b.readChanges(t.Context())
		}
		about, err := b.writeList(t.Context(), k.m.cfg.Saves.Path(lostPrefix+"1"))
		must(t, err)
		if child.isComplete != c.isComplete || about.Keys != keys {
			t.Errorf("%s: %d keys are listed, and the log has all changes: %t", name, about.Keys, child.isComplete)
		}

		k.setCopy(placement.Copy{Phase: placement.Dropped, Move: 20})
		if _, err := b.writeList(t.Context(), k.m.cfg.Saves.Path(lostPrefix+"2")); err == nil {
			t.Errorf("%s: a dropped copy was listed", name)
		}
	}
}
