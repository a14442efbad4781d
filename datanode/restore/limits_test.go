package restore

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// writeLibrary stores a function library of the given size, and returns the bytes that it adds to the namespace's usage.
func writeLibrary(t *testing.T, s *store.Store, namespace uint64, size int) uint64 {
	t.Helper()
	in := s.Enter()
	defer in.Leave()
	var tx store.Tx
	s.Namespace(namespace).Begin(&tx, store.TxOptions{Write: true, Exclusive: true, Patient: true})
	defer tx.End()
	tx.Put(tx.FunctionsDB(), []byte("l"), store.Row{Type: store.TypeString, Data: make([]byte, size)})
	bytes := tx.CounterGrowth().Bytes
	if err := tx.Commit(store.Local); err != nil {
		t.Fatal(err)
	}
	return uint64(bytes)
}

// The limits apply to the target's content after the restore: the restored keys, its own functions, and for a copy the source's functions
// too.
func TestRestoreAsksTheLimits(t *testing.T) {
	from, to := storetest.Open(t), storetest.Open(t)
	write(t, from, source, 0, 100)
	write(t, to, target, 0, 300)
	keys := uint64(from.Usage(source).Bytes)
	pointInTime, present := writeLibrary(t, from, source, 1000), writeLibrary(t, to, target, 5000)
	for _, tt := range []struct {
		copies      bool
		keys, bytes uint64
		refused     string
	}{
		{false, 100, keys + present, ""},
		{false, 99, 0, "100 keys"},
		{false, 0, keys + present - 1, " bytes"},
		{true, 100, keys + present + pointInTime, ""},
		{true, 0, keys + present + pointInTime - 1, " bytes"},
	} {
		limits := &tenant.Limits{Keys: tenant.Limit{Hard: tt.keys}, Bytes: tenant.Limit{Hard: tt.bytes}}
		o := &restoreJob{store: to, request: &atollpb.RestoreRequest{Copy: tt.copies}, source: source, target: &tenant.Namespace{ID: target, Limits: limits}}
		if err := o.checkLimits(from); (err == nil) != (tt.refused == "") || err != nil && !strings.Contains(err.Error(), tt.refused) {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}
