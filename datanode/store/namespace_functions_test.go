package store_test

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func derived(s *store.Store) (v any) {
	read(s, tenant, func(tx *store.Tx) { v = tx.FunctionIndex() })
	return v
}

// The value cached by Tx.SetFunctionIndex stays until one of the namespace's functions changes, on the primary and on a replica. A
// transaction that changes a function has a private value until it commits.
func TestDerived(t *testing.T) {
	primary := storetest.Open(t)
	f := follow(t, primary)
	both := func(v any) {
		for _, s := range []*store.Store{primary, f.Store} {
			read(s, tenant, func(tx *store.Tx) { tx.SetFunctionIndex(v) })
		}
	}
	expect := func(when string, want any) {
		t.Helper()
		for f.seen < primary.Log().State().Last {
			f.applyNext(1)
		}
		if a, b := derived(primary), derived(f.Store); a != want || b != want {
			t.Errorf("%s: %v, on the replica %v, want %v", when, a, b, want)
		}
	}
	expect("at first", nil)
	both(1)
	write(t, primary, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("f"), str("v")) })
	write(t, primary, tenant+1, func(tx *store.Tx) { tx.Put(tx.FunctionsDB(), []byte("f"), str("v")) })
	expect("after other writes", 1)
	write(t, primary, tenant, func(tx *store.Tx) {
		tx.Put(tx.FunctionsDB(), []byte("f"), str("v"))
		if v := tx.FunctionIndex(); v != nil {
			t.Errorf("a run that has changed a function has %v of before", v)
		}
		tx.SetFunctionIndex(2)
		if v := tx.FunctionIndex(); v != 2 {
			t.Errorf("a run that has changed a function has %v of its own", v)
		}
	})
	if v := derived(primary); v != 2 {
		t.Errorf("after its commit the namespace has %v of what the run has derived", v)
	}
	write(t, primary, tenant, func(tx *store.Tx) { tx.Put(tx.FunctionsDB(), []byte("f"), str("w")) })
	expect("after a change", nil)
	both(3)
	func() { // A transaction that isn't committed.
		var tx store.Tx
		primary.Namespace(tenant).Begin(&tx, store.TxOptions{Exclusive: true})
		defer tx.End()
		tx.Delete(tx.FunctionsDB(), []byte("f"))
		tx.SetFunctionIndex(4)
	}()
	expect("after a run that came to nothing", 3)
	write(t, primary, tenant, func(tx *store.Tx) { tx.Delete(tx.FunctionsDB(), []byte("f")) })
	expect("after a deletion", nil)
	both(5)
	if err := primary.PurgeNamespace(tenant, 0); err != nil {
		t.Fatal(err)
	}
	expect("after a purge", nil)
}

// Functions count towards the namespace's bytes but not its keys, and survive both FLUSHALL and a crash.
func TestFunctionsCount(t *testing.T) {
	o := storetest.Options(t, vfs.NewMem(), "data")
	s := storetest.OpenWith(t, o)
	code := strings.Repeat("x", 1000)
	write(t, s, tenant, func(tx *store.Tx) {
		tx.Put(tx.FunctionsDB(), []byte("f"), str(code))
		if g := tx.CounterGrowth(); g.Keys != 0 || g.Bytes < 1000 {
			t.Errorf("a function adds %+v", g)
		}
	})
	write(t, s, tenant, func(tx *store.Tx) { tx.FlushAll() })
	if c := s.Namespace(tenant).Counters(); c.Keys != 0 || c.Bytes < 1000 || c.Bytes > 1020 {
		t.Errorf("counters %+v", c)
	}
	o.FS = clone(t, o.FS)
	if sum, found := verify(t, o); len(found) > 0 || sum.Rows == 0 {
		t.Errorf("a check of %d rows has found %v", sum.Rows, found)
	}
	again, err := store.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = again.Close() }()
	read(again, tenant, func(tx *store.Tx) {
		if r, ok := tx.Get(tx.FunctionsDB(), []byte("f")); !ok || string(r.Data) != code {
			t.Errorf("after a restart the function is %q", r.Data)
		}
	})
	if c := again.Namespace(tenant).Counters(); c != s.Namespace(tenant).Counters() {
		t.Errorf("after a restart counters are %+v", c)
	}
}
