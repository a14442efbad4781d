package replication

import (
	"fmt"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A replica that detects corruption takes a full sync, and a corrupt node refuses to serve one (P10).
func TestPromiseP10DamagedReplica(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, a, b := newLegacyPair(t)
		harm := fmt.Errorf("%w: for the test", store.ErrDamage)
		old := b.member.Store()
		old.SetReadOnlyIfCorrupt(harm)
		a.put(100, 200)
		eventually(t, "another generation", func() bool { return b.member.Store() != old })
		eventually(t, "the replica", func() bool { return b.ready() && b.equal(a) })
		if err := b.member.Store().FirstCorruption(); err != nil {
			t.Errorf("the new generation is damaged: %v", err)
		}
		began := time.Now()
		for range 3 { // As if the primary's data were corrupt. The backoff grows each time.
			old = b.member.Store()
			old.SetReadOnlyIfCorrupt(harm)
			a.put(200, 201)
			eventually(t, "yet another generation", func() bool { return b.member.Store() != old })
		}
		if took := time.Since(began); took < 14*damageBackoffMin {
			t.Errorf("three full syncs one behind the other took %v", took)
		}

		a.member.Store().SetReadOnlyIfCorrupt(harm)
		conn, err := b.conn("a")
		if err != nil {
			t.Fatal(err)
		}
		stream, err := atollpb.NewReplicationClient(conn).Snapshot(t.Context(), &atollpb.SnapshotRequest{
			ClusterId: "c", NodeId: "b", ToNodeId: "a", WireVersion: rpc.WireVersion,
		})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := stream.Recv(); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("a damaged node gives a snapshot: %v", err)
		}
	})
}

// An unreadable part of the log isn't corruption of the store, because the rows are already flushed. The primary keeps
// running, and a replica that needs those entries takes a full sync.
func TestDamagedPartOfTheLog(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, a, b := newLegacyPair(t)
		b.stop()
		a.put(100, 300)
		a.stop()
		a.start() // The first entry after a restart begins a new segment.
		eventually(t, "the primary again", a.writable)
		a.put(300, 301)
		eventually(t, "the fsync", func() bool { st := a.member.Store().Log().State(); return st.SyncedIndex == st.Last })

		logs := a.segments()
		if len(logs) < 2 {
			t.Fatalf("the log is %v", logs)
		}
		a.scribble(logs[0], -100, "broken")
		b.start()
		b.installView()
		eventually(t, "the replica", func() bool { return b.ready() && b.equal(a) })
		a.put(301, 302)
		number := b.member.disk.NumberOf(b.member.Store())
		if err := a.member.Store().FirstCorruption(); err != nil || number == 1 {
			t.Errorf("damage of the primary: %v; the replica's generation: %d", err, number)
		}
	})
}
