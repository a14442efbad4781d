package replication

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// A checkpoint retains sstables that compactions have replaced. When disk space is low, the primary therefore drops its
// checkpoints and makes no new ones.
func TestCheckpointsOnAShortDisk(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.add("a"), c.add("b")
		disk := storetest.NewSizedDisk(a.mem, 1<<40)
		a.fs = disk
		a.start()
		b.start()
		c.first(a, b)
		eventually(t, "the primary", a.writable)
		a.put(0, 100)
		ctx := t.Context()
		s := a.member.Store()
		made, err := a.member.source.openCheckpoint(ctx, s, "")
		if err != nil {
			t.Fatal(err)
		}
		a.member.source.releaseCheckpoint(made)
		kept := func() int {
			a.member.source.mu.Lock()
			defer a.member.source.mu.Unlock()
			return len(a.member.source.checkpoints)
		}
		if kept() == 0 {
			t.Fatal("the checkpoint isn't kept for those who come back")
		}
		disk.FreeBytes.Store(0)
		eventually(t, "the end of the checkpoints", func() bool { return kept() == 0 })
		if _, err := a.member.source.openCheckpoint(ctx, s, ""); !errors.Is(err, store.ErrDiskFull) {
			t.Errorf("a new one: %v", err)
		}
	})
}

// After a primary has begun a new history, followers get a new checkpoint. That holds however recent the old one is, and
// even for a follower that was downloading it.
func TestCheckpointOfAnotherHistory(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, a, _ := newLegacyPair(t)
		s := a.member.Store()
		open := func(id string) *checkpoint {
			t.Helper()
			c, err := a.member.source.openCheckpoint(t.Context(), s, id)
			if err != nil {
				t.Fatal(err)
			}
			a.member.source.releaseCheckpoint(c)
			return c
		}
		old := open("")
		if again := open(""); again != old {
			t.Error("two followers that come one after the other don't share a checkpoint")
		}
		a.c.change(func() {
			a.c.group.HistoryId = "h2"
			a.c.setEpoch(s.Applied().Index + 1)
		}, a)
		eventually(t, "the new history", func() bool { return a.writable() && s.Applied().History == "h2" })
		if again := open(old.header.GetSnapshotId()); again == old || again.history != "h2" {
			t.Errorf("who was taking the old history's checkpoint gets one of history %s", again.history)
		}
		if again := open(""); again == old {
			t.Error("the old history's checkpoint is shared")
		}
	})
}

// A full sync takes as long as its bytes need at the configured rate.
func TestFullSyncRate(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.add("a"), c.add("b")
		a.syncRate = 5000
		var sent, lastFrame atomic.Int64
		a.cut = func(m *atollpb.SnapshotFrame) error {
			sent.Add(int64(len(m.GetChunk().GetData())))
			lastFrame.Store(time.Now().UnixNano())
			return nil
		}
		a.start()
		c.first(a)
		eventually(t, "the primary", a.writable)
		a.put(0, 100)
		began := time.Now()
		b.start()
		eventually(t, "the full sync", b.ready)
		want := time.Duration(sent.Load()) * time.Second / time.Duration(a.syncRate)
		if took := time.Unix(0, lastFrame.Load()).Sub(began); (took - want).Abs() > time.Millisecond {
			t.Errorf("%d bytes took %v, want %v", sent.Load(), took, want)
		}
	})
}
