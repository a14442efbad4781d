package replication

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

var comparisonsUnderLoad = flag.Int("comparisons", 0, "how many ranges TestComparisonUnderLoad compares")

// Equal copies are never reported to differ, even though many of the primary's snapshots collide with a commit in flight and are retried.
func TestComparisonUnderLoad(t *testing.T) {
	inParallel(t, func(t *testing.T) {
		_, nodes := newGroup(t, "a", "b", "x")
		a := nodes[0]
		ctx, stop := context.WithCancel(t.Context())
		var writers sync.WaitGroup
		defer writers.Wait()
		defer stop()
		for w := range 4 {
			writers.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					if _, err := a.write(fmt.Sprint("k", w), fmt.Sprint(i), store.Async); err != nil {
						t.Error(err)
						return
					}
					breathe(i)
					if i%64 == 0 { // so that the replicas keep up
						_ = nodes[1].member.Store().WaitApplied(ctx, a.member.Store().Applied().Index)
					}
				}
			})
		}
		c := &comparer{m: a.member, size: 10_000}
		for range cmp.Or(*comparisonsUnderLoad, sizetest.Pick(t, 40, 300)) {
			c.compareNextRange(t.Context())
			eventually(t, "the replicas to be told", func() bool { return a.member.source.comparing.Load() == nil || a.allCompared() })
			for _, n := range nodes[1:] {
				if what := n.member.Divergence(); what != "" {
					compared, _ := n.member.differences.counts()
					t.Fatalf("node %s, after %d ranges: %s", n.id, compared, what)
				}
			}
		}
	})
}

// Each retry of a comparison has a new id. The withdrawn request may have reached a replica, which pairs digests by their id.
func TestRetriedComparisonHasAnotherID(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, a, b := newLegacyPair(t)
		s, c := a.member.Store(), &comparer{m: a.member, size: 10_000}
		b.stop()
		s.StopWrites(store.Replica)
		appendUnapplied(t, s)
		if look, _ := c.startComparison(t.Context(), s); look != nil {
			look.Close()
			t.Fatal("a snapshot was taken while the log had an entry that is not applied")
		}
		if ids := a.member.source.comparisons.Load(); ids != compareTries {
			t.Errorf("%d attempts have used %d ids", compareTries, ids)
		}
	})
}

// appendUnapplied adds an empty entry to a replica's log.
func appendUnapplied(t *testing.T, s *store.Store) {
	t.Helper()
	at := s.Applied()
	must(t, s.AppendFromPrimary(replog.AppendHeader(nil, &replog.Entry{Kind: replog.KindData, Epoch: at.Epoch, Index: at.Index + 1})))
}

// Primaries of earlier releases retry a withdrawn request at a later entry under the same id. The replica must not compare
// the digests of two different entries.
func TestWithdrawnComparison(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, a, b := newLegacyPair(t)
		in := &receiver{f: &follower{m: b.member}, store: b.member.Store()}
		in.comparer = newFollowerComparer(in)
		ctx, stop := context.WithCancel(t.Context())
		var comparing sync.WaitGroup
		defer comparing.Wait()
		defer stop()
		comparing.Go(func() { in.comparer.run(ctx) })
		request := func() *atollpb.Comparison {
			ask := &atollpb.Comparison{Id: 1, Index: a.member.Store().Applied().Index, From: []byte{1}, Rows: 1000, Bytes: 1 << 20, NamespaceId: 1}
			in.handleComparison(&atollpb.SourceHeartbeat{Compare: ask})
			return ask
		}
		request()
		in.snapshotIfRequested()
		eventually(t, "the first snapshot to be read", func() bool { return len(in.comparer.snapshots) == 0 })

		a.put(100, 101)
		ask := request()
		look, err := a.member.Store().NewChecksumSnapshot(1, func(uint64) bool { return true })
		must(t, err)
		d, err := look.Digest(ctx, ask.GetFrom(), ask.GetRows(), ask.GetBytes())
		look.Close()
		must(t, err)
		in.handleComparison(&atollpb.SourceHeartbeat{Compared: &atollpb.Compared{Id: 1, Sum: d.Sum, Rows: d.Rows, To: d.To, Counters: countersOf(look.Counters)}})
		eventually(t, "the primary's digest to be read", func() bool { return len(in.comparer.primaryResults) == 0 })

		eventually(t, "the entry", func() bool { return b.equal(a) })
		in.snapshotIfRequested()
		eventually(t, "the comparison", func() bool {
			compared, _ := b.member.differences.counts()
			return compared > 0
		})
		if what := b.member.Divergence(); what != "" {
			t.Errorf("equal copies: %s", what)
		}
	})
}

// A former primary keeps its last comparison through a full sync. When it leads again, the new log reaches that index with other entries.
func TestComparisonOfAReplacedStore(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, a, b := newLegacyPair(t)
		eventually(t, "the replica", func() bool { return b.equal(a) })
		stale := &comparison{
			store: &store.Store{}, done: make(chan struct{}), began: time.Now(), result: &atollpb.Compared{Id: 1, Sum: 1, Rows: 1},
			request: &atollpb.Comparison{Id: 1, Index: a.member.Store().Applied().Index + 1, Rows: 1, Bytes: 1},
		}
		close(stale.done)
		a.member.source.comparing.Store(stale)
		a.put(100, 101)
		eventually(t, "the comparison to be passed", a.allCompared)
		if stale.sent.Load() {
			t.Error("the replica was asked to compare its rows with those of another log")
		}
	})
}
