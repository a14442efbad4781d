package shardwatch

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// After each random change, a Watcher names only the changed shard, and OwnedSizes agrees with a walk over all shards.
func TestRandomChanges(t *testing.T) {
	const namespaces, stride = 1500, 100 // The view has several chunks, and every hundredth namespace changes.
	states := []atollpb.NamespaceState{atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, atollpb.NamespaceState_NAMESPACE_STATE_IN_GRACE}
	full := &atollpb.ViewFrame{Full: true, Last: true, Revision: 1, Cluster: &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "h"}}
	for id := uint64(1); id <= namespaces; id++ {
		full.Namespaces = append(full.Namespaces, &atollpb.Namespace{Id: id, Name: fmt.Sprint(id), State: states[0]})
	}
	views := tenanttest.OpenViews(t)
	tenanttest.Install(t, views, full)
	random := rand.New(rand.NewPCG(1, 2))
	var watcher Watcher
	var sizes OwnedSizes
	for range 2 { // The second store replaces the first, as after a full sync.
		data := storetest.OpenWith(t, storetest.Options(t, vfs.NewMem(), "data"))
		watcher.Next(data, views.Current())
		for step := range 200 {
			id := (1 + random.Uint64N(namespaces/stride)) * stride
			revision := views.Current().Revision()
			delta := &atollpb.ViewFrame{FromRevision: revision, Revision: revision + 1, Last: true}
			switch action := random.IntN(5); {
			case action == 0 && views.Current().Namespace(id) != nil:
				delta.RemovedNamespaces = []uint64{id}
			case action <= 2:
				delta.Namespaces = []*atollpb.Namespace{{Id: id, Name: fmt.Sprint(id), State: states[action%2]}}
			default:
				addKey(t, data.Namespace(id), fmt.Sprint(step))
			}
			tenanttest.Install(t, views, delta)
			if got, _ := watcher.Next(data, views.Current()); !slices.Equal(got, []placement.ShardID{placement.ShardID(id)}) {
				t.Fatalf("step %d: got the shards %v, want %d", step, got, id)
			}
			var want Size
			for ns := range views.Current().Namespaces() {
				want.Keys += uint64(data.Usage(ns.ID).Keys)
				want.Bytes += uint64(data.Usage(ns.ID).Bytes)
			}
			if got := sizes.Update(data, views.Current(), placement.FirstGroup); got != want {
				t.Fatalf("step %d: got %+v, want %+v", step, got, want)
			}
		}
	}
}

func addKey(t *testing.T, n *store.Namespace, key string) {
	tx := new(store.Tx)
	n.Begin(tx, store.TxOptions{Exclusive: true, Write: true})
	defer tx.End()
	tx.Put(tx.DB(0), []byte(key), store.Row{Type: store.TypeString, Data: []byte("v")})
	if err := tx.Commit(store.Async); err != nil {
		t.Fatal(err)
	}
}
