package replication

import (
	"errors"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/group"
)

// A replica that can't tell which of its entries are committed must not discard any.
func TestWitnessWithUnreadableLeaderState(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, nodes := newGroup(t, "a", "b")
		a, b := nodes[0], nodes[1]
		_, err := a.write("k", "v", store.Replicated)
		must(t, err)
		eventually(t, "b to show it", func() bool { got, err := b.read("k", store.Replicated); return err == nil && got == "v" })
		c.down(b)
		c.down(a)
		var unreadable atomic.Bool
		b.fs = errorfs.Wrap(b.mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if unreadable.Load() && filepath.Base(op.Path) == leaderFile {
				return errorfs.ErrInjected
			}
			return nil
		}))
		c.up(b)

		// The next epoch has begun on a disk that lacks the write.
		own := b.member.Store().Log().EpochSummary()
		record, rolledBack := c.record(), new(atollpb.Group)
		record.Epoch++
		record.UnverifiedEpoch = record.Epoch
		record.Epochs = slices.Concat(own.Epochs, []group.EpochStart{{Epoch: record.Epoch, Index: own.Last}})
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
