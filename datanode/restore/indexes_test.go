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

// Nodes of an earlier release would ignore the marker, and go on finding its key by the old rows.
func TestPendingUpdatesAreNotRestoredBelowTheirFormatVersion(t *testing.T) {
	from := storeWithRow(t, "k", store.Row{Type: store.TypeString})
	var tx store.Tx
	from.Namespace(source).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	store.Indexes(&tx, tx.DB(3)).Put(append([]byte{store.PendingPrefix}, "key hash"...), []byte("marker"), store.NoRow)
	err := tx.Commit(store.Async)
	tx.End()
	if err != nil {
		t.Fatal(err)
	}
	for format, refused := range map[uint64]bool{4: true, 5: false} {
		o := keysJobWith(Config{})
		o.store = storetest.Open(t)
		o.view = viewAtFormat(t, format)
		o.request.Only = ""
		_, err := o.copyRows(t.Context(), from)
		if (err != nil) != refused || refused && !strings.Contains(errorForOwner(err).Error(), "format version 5") {
			t.Errorf("at version %d the error is %v", format, err)
		}
	}
}

// Nodes of an earlier release can't load such a definition.
func TestFoldingIndexesAreNotRestoredBelowTheirFormatVersion(t *testing.T) {
	for _, c := range []struct {
		version byte
		format  uint64
		refused bool
	}{{1, 4, false}, {2, 4, true}, {2, 5, false}, {3, 5, true}, {3, 6, false}} {
		const definitionKind = 0x09
		o := &restoreJob{view: viewAtFormat(t, c.format)}
		if err := o.checkDefinition([]byte{definitionKind}, []byte{c.version}); (err != nil) != c.refused {
			t.Errorf("%+v: the error is %v", c, err)
		}
	}
}
