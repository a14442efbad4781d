package save

import (
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The rows in the store of NewEmptyPointInTime must not change while a restore reads them, although their keys expire.
func TestEmptyIsNotSwept(t *testing.T) {
	p, s, err := newFixture(t, vfs.NewMem()).m.NewEmptyPointInTime()
	must(t, err)
	defer func() { must(t, p.Close()) }()
	var tx store.Tx
	s.Namespace(1).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	tx.Put(tx.DB(0), []byte("k"), store.Row{Type: store.TypeString, ExpireMS: 1})
	err = tx.Commit(store.Async)
	tx.End()
	must(t, err)
	if s.Sweep(t.Context(), &tx); s.Usage(1).Keys != 1 {
		t.Error("the expired key was deleted")
	}
}
