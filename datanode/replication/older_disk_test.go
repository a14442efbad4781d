package replication

import (
	"errors"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/group"
)

// restartPossibleWitness returns a restarted replica whose primary is down, and the record of a next epoch that lacks the
// replica's committed write. The replica can't read its leader state file while unreadable is set.
func restartPossibleWitness(t *testing.T, unreadable *atomic.Bool) (*node, group.Record) {
	c, nodes := newGroup(t, "a", "b")
	a, b := nodes[0], nodes[1]
	_, err := a.write("k", "v", store.Replicated)
	must(t, err)
	eventually(t, "b to show it", func() bool { got, err := b.read("k", store.Replicated); return err == nil && got == "v" })
	c.down(b)
	c.down(a)
	b.fs = errorfs.Wrap(b.mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if unreadable.Load() && filepath.Base(op.Path) == leaderFile {
			return errorfs.ErrInjected
		}
		return nil
	}))
	c.up(b)

	own := b.member.Store().Log().EpochSummary()
	record := c.record()
	record.Epoch++
	record.UnverifiedEpoch = record.Epoch
	record.Epochs = slices.Concat(own.Epochs, []group.EpochStart{{Epoch: record.Epoch, Index: own.Last}})
	return b, record
}

// A replica that can't tell which of its entries are committed must not discard any.
func TestWitnessWithUnreadableLeaderState(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var unreadable atomic.Bool
		b, record := restartPossibleWitness(t, &unreadable)
		rolledBack := new(atollpb.Group)
		record.WriteProto(rolledBack)

		unreadable.Store(true)
		if err := b.member.checkNotWitness(t.Context(), rolledBack); !errors.Is(err, errorfs.ErrInjected) {
			t.Errorf("while the file is unreadable: got %v, want the disk's error", err)
		}
		unreadable.Store(false)
		if err := b.member.checkNotWitness(t.Context(), rolledBack); !errors.Is(err, errWitness) {
			t.Errorf("afterwards: got %v, want errWitness", err)
		}
	})
}

// A halted group may get no further view, so a node must repeat a failed check by itself. It may have the most committed entries.
func TestWitnessOfAHaltedGroupRetries(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var unreadable atomic.Bool
		b, record := restartPossibleWitness(t, &unreadable)
		isWitness := func() bool { return b.member.witnessOf.Load() != nil }

		unreadable.Store(true)
		record.Witness = "c"
		b.c.change(func() { b.c.put(record) }, b)
		time.Sleep(time.Minute) // On the fake clock: the check that the view has caused fails meanwhile.
		if isWitness() {
			t.Fatal("b has become a witness without its leader state")
		}
		unreadable.Store(false)
		eventually(t, "b to become a witness", isWitness)
	})
}
