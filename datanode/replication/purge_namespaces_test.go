package replication

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

func TestPromiseP7OnlyTombstonesArePurged(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, b := newLegacyPair(t)
		deleted := uint64(0)
		c.change(func() {
			deleted = c.revision
			c.spaces = append(c.spaces, &atollpb.Namespace{Id: 90, Name: "x", State: atollpb.NamespaceState_NAMESPACE_STATE_DELETED, DeletedRevision: deleted})
		}, a)
		eventually(t, "the purge", func() bool { return a.member.Store().WasPurged(90) })
		eventually(t, "the replica's", func() bool { return b.member.Store().WasPurged(90) })
		if b.views.Current().Revision() < deleted {
			t.Error("the replica purged before its view had the deletion")
		}
		if a.member.Store().WasPurged(1) || a.member.Store().WasPurged(2) {
			t.Error("a namespace that is alive, or unknown, was purged")
		}
	})
}

// roleLines counts the log messages about a failed role change, and those about a failed purge.
type roleLines struct {
	slog.Handler
	role, purge atomic.Int64
}

func (l *roleLines) Enabled(context.Context, slog.Level) bool { return true }

func (l *roleLines) Handle(_ context.Context, r slog.Record) error {
	switch {
	case strings.HasPrefix(r.Message, "can't switch to the assigned role"):
		l.role.Add(1)
	case strings.HasPrefix(r.Message, "can't purge"):
		l.purge.Add(1)
	}
	return nil
}

// A purge that fails on a full disk is retried, and logged only once. The node remains the primary meanwhile.
func TestPurgeOnAFullDisk(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := newCluster(t)
		a := c.add("a")
		disk := storetest.NewSizedDisk(a.mem, 1<<40)
		lines := &roleLines{Handler: slog.DiscardHandler}
		a.fs, a.log = disk, slog.New(lines)
		a.start()
		c.first(a)
		eventually(t, "the primary", a.writable)
		disk.FreeBytes.Store(0)
		eventually(t, "the store to see that the disk is full", a.member.Store().DiskFull)
		for range 3 { // Each new view triggers an attempt.
			c.change(func() {
				c.spaces = append(c.spaces, &atollpb.Namespace{Id: 90 + c.revision, Name: "x", State: atollpb.NamespaceState_NAMESPACE_STATE_DELETED, DeletedRevision: c.revision})
			}, a)
		}
		eventually(t, "a purge to fail", func() bool { return lines.purge.Load() > 0 })
		disk.FreeBytes.Store(1 << 40)
		eventually(t, "the purges", func() bool { return len(a.member.Store().ReclaimedNamespaces()) == 3 })
		if lines.role.Load() > 0 || lines.purge.Load() > 1 {
			t.Errorf("%d lines of the role, %d of purges", lines.role.Load(), lines.purge.Load())
		}
	})
}
