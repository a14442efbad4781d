package store_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// An import's position is committed together with its data, reaches replicas, survives a crash, and is purged with the namespace.
func TestImportRows(t *testing.T) {
	o := storetest.Options(t, vfs.NewMem(), "data")
	s := storetest.OpenWith(t, o)
	f := follow(t, s)
	imports := func(s *store.Store) string {
		return fmt.Sprint(s.Namespace(tenant).Imports(), s.Namespace(tenant).IsImporting())
	}
	step := func(change func(tx *store.Tx)) {
		t.Helper()
		var tx store.Tx
		s.Namespace(tenant).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
		defer tx.End()
		tx.MarkImport(true)
		change(&tx)
		if err := tx.Commit(store.Async); err != nil {
			t.Fatal(err)
		}
	}
	step(func(tx *store.Tx) {
		tx.PutImport(store.Import{Name: "a", Position: []byte("1"), Held: true})
		tx.PutImport(store.Import{Name: "b", Position: []byte("2")})
		tx.Put(tx.DB(0), []byte("k"), str("v"))
	})
	const want = "[{a [49] true} {b [50] false}] true"
	for f.seen < s.Log().State().Last {
		f.applyNext(1)
	}
	if a, b := imports(s), imports(f.Store); a != want || b != want {
		t.Errorf("imports are %s, on the replica %s", a, b)
	}
	func() {
		var tx store.Tx
		s.Namespace(tenant).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, []byte("k"))}})
		defer tx.End()
		tx.Put(tx.DB(0), []byte("k"), str("w"))
		if err := tx.Commit(store.Async); !errors.Is(err, store.ErrImporting) {
			t.Errorf("another's write answers %v", err)
		}
	}()
	o.FS = clone(t, o.FS)
	if sum, found := verify(t, o); len(found) > 0 || sum.Rows == 0 {
		t.Errorf("a check of %d rows has found %v", sum.Rows, found)
	}
	again, err := store.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = again.Close() }()
	if got := imports(again); got != want {
		t.Errorf("after a restart imports are %s", got)
	}
	step(func(tx *store.Tx) { tx.EndImport("a") })
	if got := imports(s); got != "[{b [50] false}] false" {
		t.Errorf("after the end of one, imports are %s", got)
	}
	if err := s.PurgeNamespace(tenant, 0); err != nil {
		t.Fatal(err)
	}
	if got := imports(s); got != "[] false" {
		t.Errorf("after a purge imports are %s", got)
	}
}

// An import's transactions treat no key as expired, but their log entries still carry the real time. Point-in-time restore relies on it.
func TestImportTime(t *testing.T) {
	o := storetest.Options(t, vfs.NewMem(), "data")
	s := storetest.OpenWith(t, o)
	before := o.Now().UnixMilli()
	var tx store.Tx
	s.Namespace(tenant).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	defer tx.End()
	tx.MarkImport(true)
	tx.Put(tx.DB(0), []byte("k"), str("v"))
	if err := tx.Commit(store.Async); err != nil {
		t.Fatal(err)
	}
	r, err := s.Log().NewReader(tx.LogIndex())
	if err != nil {
		t.Fatal(err)
	}
	body, err := r.Next()
	if err != nil {
		t.Fatal(err)
	}
	var e replog.Entry
	if err := e.Decode(body); err != nil {
		t.Fatal(err)
	}
	if e.TimeMS < before {
		t.Errorf("the entry has the time %d, and was made after %d", e.TimeMS, before)
	}
}
