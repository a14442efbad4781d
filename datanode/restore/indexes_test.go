package restore

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Nodes of an earlier release would take index rows for damage.
func TestIndexesAreNotRestoredBelowTheirFormatVersion(t *testing.T) {
	from, to := storetest.Open(t), storetest.Open(t)
	var tx store.Tx
	from.Namespace(source).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	store.Indexes(&tx, tx.DB(0)).SetDefinition([]byte("index"), []byte("definition"))
	err := tx.Commit(store.Async)
	if tx.End(); err != nil {
		t.Fatal(err)
	}
	o := &restoreJob{store: to, view: viewOf(t), request: new(atollpb.RestoreRequest), source: source, target: &tenant.Namespace{ID: target}}
	if _, err := o.copyRows(t.Context(), from); err == nil || !strings.Contains(errorForOwner(err).Error(), "search indexes, which need the cluster's format version 4") {
		t.Errorf("the error is %v", err)
	}
}
