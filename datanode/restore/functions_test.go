package restore

import (
	"bytes"
	"testing"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A long library takes several rows, and a copy needs them all.
func TestCopyOfLongLibrary(t *testing.T) {
	from, to := storetest.Open(t), storetest.Open(t)
	name, code := []byte("long"), bytes.Repeat([]byte("code"), 1<<19)
	var tx store.Tx
	libraries := func() datatype.Space {
		return datatype.Space{Tx: &tx, DB: tx.FunctionsDB(), Buf: new(datatype.Buffers)}
	}
	from.Namespace(source).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	libraries().SetString(name, code, 0)
	err := tx.Commit(store.Async)
	tx.End()
	if err != nil {
		t.Fatal(err)
	}
	o := &restoreJob{store: to, view: viewOf(t), request: &atollpb.RestoreRequest{Copy: true}, source: source, target: &tenant.Namespace{ID: target}}
	staged, err := o.newStages(from)
	if err != nil {
		t.Fatal(err)
	}
	if err := o.commitStaged(staged, nil); err != nil {
		t.Fatal(err)
	}
	to.Namespace(target).Begin(&tx, store.TxOptions{})
	defer tx.End()
	if got, _, err := libraries().String(name); err != nil || !bytes.Equal(got, code) {
		t.Errorf("the copy has %d bytes that differ from the %d of the library: %v", len(got), len(code), err)
	}
}
