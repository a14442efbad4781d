package lost

import (
	"testing"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Node a was the primary of epoch 10, and b has succeeded it. Node c asks about an entry that b lacks.
func TestNeverAcknowledged(t *testing.T) {
	type world struct {
		failover
		namespace *atollpb.Namespace
		cluster   *atollpb.ClusterInfo
	}
	const now = 1_000_000
	powerCut := func(w *world) { w.record.Nodes[0].Boot = "2" }
	durable := func(w *world) { w.namespace.Durability = atollpb.Durability_DURABILITY_DURABLE }
	for _, tt := range []struct {
		name   string
		change func(*world)
		want   bool
	}{
		{"a failover", func(*world) {}, true},
		{"local durability", func(w *world) { w.namespace.Durability = atollpb.Durability_DURABILITY_LOCAL }, false},
		{"a change after the write", func(w *world) { w.namespace.ModifiedRevision = 16 }, false},
		{"a change just before the write", func(w *world) { w.namespace.ModifiedRevision, w.namespace.ModifiedMs = 15, now-1000 }, false},
		{"a change long before the write", func(w *world) { w.namespace.ModifiedRevision = 15 }, true},
		{"a change before the epoch", func(w *world) { w.namespace.ModifiedRevision, w.namespace.ModifiedMs = 9, now-1000 }, true},
		{"restored metadata", func(w *world) { w.cluster.ModifiedRevision = 18 }, false},
		{"a forced failover", func(w *world) { w.record = group.Record{} }, false},
		{"a primary that lost the entry within its epoch", func(w *world) { w.record.Epochs[1].Index = 101 }, false},
		{"a power cut", powerCut, false},
		{"a power cut, seen by the former primary", func(w *world) { powerCut(w); w.self = "a" }, true},
		{"a durable write", durable, true},
		{"a durable write, and a primary that may have come back with an older disk", func(w *world) { durable(w); powerCut(w) }, false},
		{"a later failover, which hides a power cut", func(w *world) { w.record.Before.Epoch = 19 }, false},
	} {
		a := group.Member{Node: "a", Incarnation: "i", Boot: "1"}
		w := world{
			failover: failover{self: "c", record: group.Record{
				Epochs: []group.EpochStart{{Epoch: 10, Index: 1}, {Epoch: 20, Index: 100}}, Before: group.Term{Epoch: 10, Primary: a}, Nodes: []group.Node{{Member: a}},
			}},
			namespace: &atollpb.Namespace{Id: 5, Name: "orders", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, Durability: atollpb.Durability_DURABILITY_REPLICATED, ModifiedRevision: 5},
			cluster:   &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "m", TokenKey: make([]byte, 32), DefaultNamespaceId: 5},
		}
		tt.change(&w)
		change, err := new(tenant.Assembler).Add(&atollpb.ViewFrame{Full: true, Last: true, Revision: 20, Cluster: w.cluster, Namespaces: []*atollpb.Namespace{w.namespace}})
		if err == nil {
			w.view, err = w.view.Apply(tenant.Step{Changes: []*tenant.Change{change}})
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := w.neverAcknowledged(&replog.Entry{Epoch: 10, Index: 100, MinRevision: 15, TimeMS: now}, 5); got != tt.want {
			t.Errorf("%s: %v, want %v", tt.name, got, tt.want)
		}
	}
}

// An incomplete list may leave out acknowledged writes. Its node must not say that nothing is lost, because "lost remove"
// deletes the save that has them.
func TestIncompleteListCountsAsLost(t *testing.T) {
	for truncated, want := range map[bool]keyCounts{false: {unacknowledged: 1}, true: {lost: 1}} {
		k := newFixture(t, vfs.NewMem())
		fork := Position{Index: k.Store.Log().State().Last}
		must(t, k.Put(0))

		a, b, g := group.Member{Node: "a"}, group.Member{Node: "b"}, &atollpb.Group{Id: 1}
		group.Record{
			History: "h", Epoch: 2, Epochs: []group.EpochStart{{Epoch: 1, Index: 1}, {Epoch: 2, Index: fork.Index + 1}}, Before: group.Term{Epoch: 1, Primary: a},
			Primary: b, InSync: []group.Member{b}, Nodes: []group.Node{{Member: a}, {Member: b}},
		}.WriteProto(g)
		tenanttest.Install(t, k.Views, &atollpb.ViewFrame{
			Full: true, Last: true, Revision: 2, Groups: []*atollpb.Group{g},
			Cluster:    &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "m", TokenKey: make([]byte, 32), DefaultNamespaceId: listedID, FormatVersion: feature.LostUnacknowledged.Format()},
			Namespaces: []*atollpb.Namespace{{Id: listedID, Name: "__namespace", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, Durability: atollpb.Durability_DURABILITY_REPLICATED}},
		})

		found, err := k.m.readDivergedTail(t.Context(), k.Store, fork)
		must(t, err)
		found.truncated = truncated
		must(t, k.m.preserveTail(t.Context(), k.Store, found, "1", "for the test"))
		k.m.Recount()
		if got := (keyCounts{int64(k.m.KeyCount()), int64(k.m.UnacknowledgedKeys())}); got != want {
			t.Errorf("truncated %t: %+v, want %+v", truncated, got, want)
		}
	}
}
