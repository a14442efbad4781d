package store_test

import (
	"cmp"
	"errors"
	"flag"
	"math/rand/v2"
	"testing"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

var failovers = flag.Int("failovers", 0, "failovers in TestRejoin (0: the default of the test tier)")

// member is a store together with the options that reopen it.
type member struct {
	*store.Store
	opts store.Options
}

func newMember(t *testing.T, w *workload) *member {
	t.Helper()
	m := &member{opts: storetest.Options(t, vfs.NewMem(), "data")}
	m.opts.Now, m.opts.WriteBufferBytes, m.opts.RetainBytes = w.clock, 64<<10, 1<<30
	m.opts.DropFields, m.opts.FlushGrace = dropFirst, flushGrace
	var err error
	if m.Store, err = store.Create(m.opts, replog.Start{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	return m
}

// In each failover, the primary loses a random tail of its log. It reopens its store, truncates the tail and follows its
// successor. Both must then have the same rows, counters and digests, and the former primary must match the model.
func TestRejoin(t *testing.T) {
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	w := newWorkload(t, rng)
	primary, replica := newMember(t, w), newMember(t, w)
	cuts, epochs := 0, cmp.Or(*failovers, sizetest.Pick(t, 4, 12))
	for epoch := range uint64(epochs) {
		if err := errors.Join(primary.Log().LeadWithReplicas(), primary.BeginEpoch(epoch+1, "history", 0)); err != nil {
			t.Fatal(err)
		}
		w.s = primary.Store
		for range 1 + rng.IntN(20) {
			w.step()
		}
		primary.StopWrites(store.Quiesced)
		catchUp(t, primary.Store, replica.Store, rng)
		sameRows(t, primary.Store, replica.Store)
		sameDigests(t, primary.Store, replica.Store, rng)
		w.s = replica.Store
		w.compare()

		fork, common := replica.Applied().Index, len(w.ops)
		primary.Log().Commit(fork - min(fork, rng.Uint64N(3)))
		loseTail(t, w, primary)
		w.rollBackTo(common)
		if shown := primary.Applied().Index; shown > fork { // Part of the tail was flushed, so the node needs a full sync.
			primary = newMember(t, w)
		} else if err := errors.Join(primary.Log().TruncateAfter(shown), primary.Log().BecomeFollower()); err != nil {
			t.Fatal(err)
		} else {
			cuts++
		}
		primary, replica = replica, primary
	}
	t.Logf("%d of %d former primaries have cut their logs", cuts, epochs)
}

// loseTail writes entries that no replica receives, and reopens the primary's store without a flush. It also checks that
// these entries don't change an earlier snapshot.
func loseTail(t *testing.T, w *workload, primary *member) {
	t.Helper()
	look, err := primary.NewChecksumSnapshot(0, func(uint64) bool { return true })
	if err != nil {
		t.Fatal(err)
	}
	before, errBefore := look.Digest(t.Context(), []byte{1}, 1<<40, 1<<40)
	primary.ResumeAsPrimary()
	w.s = primary.Store
	for range 1 + w.rng.IntN(8) {
		w.step()
	}
	after, errAfter := look.Digest(t.Context(), []byte{1}, 1<<40, 1<<40)
	look.Close()
	if err := errors.Join(errBefore, errAfter); err != nil || before.Sum != after.Sum {
		t.Fatalf("a snapshot of %d rows has changed to %d rows: %v", before.Rows, after.Rows, err)
	}
	primary.StopWrites(store.Replica)
	if err := primary.CloseUnflushed(); err != nil {
		t.Fatal(err)
	}
	reopened, err := store.Open(primary.opts)
	if err != nil {
		t.Fatal(err)
	}
	primary.Store = reopened
}
