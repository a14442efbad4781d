package lost

import (
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// installBranch installs a view of a state in the notation of lineagetest.View.
func (k *fixture) installBranch(state string) {
	k.T.Helper()
	view := lineagetest.View(state)
	view.Cluster.TokenKey = make([]byte, 32)
	view.Cluster.DefaultNamespaceId = listedID
	view.Cluster.Lineage.RaftLogId = "first"
	view.Namespaces = []*atollpb.Namespace{{Id: listedID, Name: "__namespace", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE}}
	tenanttest.Install(k.T, k.Views, view)
}

// A lost write under a namespace id that both branches of the metadata have used stays in the save. The other tenants' writes are listed.
func TestTailWithReusedID(t *testing.T) {
	const reusedID = 12
	k, before := newForkedFixture(t, vfs.NewMem())
	k.installBranch("a1-10 c11-15")
	key := []byte("key")
	var tx store.Tx
	k.Store.Namespace(reusedID).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, key)}, Revision: 15})
	tx.Put(tx.DB(0), key, store.Row{Type: store.TypeString, Data: key})
	must(t, tx.Commit(store.Async))
	tx.End()
	must(t, k.Put(faultCommon+faultLost))
	k.installBranch("a1-10 b11-20 V30-30")

	found, err := k.m.readDivergedTail(t.Context(), k.Store, before.fork)
	must(t, err)
	if len(found.lastChange) != faultLost+1 || !found.truncated {
		t.Errorf("%d keys are listed, want %d; the save is kept: %t", len(found.lastChange), faultLost+1, found.truncated)
	}
}
