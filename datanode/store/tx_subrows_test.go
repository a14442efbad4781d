package store_test

import (
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
)

// A range deletion hides the rows from its own transaction at once, and from all others after the commit. It affects neither
// rows that are written later nor rows outside the range.
func TestDeleteSubs(t *testing.T) {
	s := storetest.Open(t)
	var tx store.Tx
	key := []byte("key")
	run := func(f func(db store.DB)) {
		s.Namespace(tenant).Begin(&tx, store.TxOptions{Exclusive: true})
		defer tx.End()
		f(tx.DB(0))
		if err := tx.Commit(store.Async); err != nil {
			t.Fatal(err)
		}
	}
	for _, sub := range []store.Sub{store.SubEntry, store.SubGroup} {
		version := uint64(sub)
		names := func(db store.DB) (list string) {
			for name := range tx.SubRows(db, key, version, sub, store.Bounds{}) {
				list += string(name)
			}
			for name := range tx.SubRows(db, key, version, sub, store.Bounds{Reverse: true}) {
				if _, ok := tx.GetSubRow(db, key, version, sub, name); !ok {
					t.Errorf("%q is walked over and not there", name)
				}
			}
			return list
		}
		run(func(db store.DB) {
			for _, name := range []string{"a", "b", "c", "d"} {
				tx.PutSubRow(db, key, version, sub, []byte(name), []byte("old"))
			}
		})
		run(func(db store.DB) {
			tx.PutSubRow(db, key, version, sub, []byte("bb"), []byte("own"))
			tx.PutSubRow(db, key, version, sub, []byte("e"), []byte("own"))
			tx.DeleteSubRowRange(db, key, version, sub, []byte("b"), []byte("d"))
			if got := names(db); got != "ade" {
				t.Errorf("kind %d: the run sees %q", sub, got)
			}
			for _, name := range []string{"b", "bb", "c"} {
				if v, ok := tx.GetSubRow(db, key, version, sub, []byte(name)); ok {
					t.Errorf("kind %d: the run reads %q of %q", sub, v, name)
				}
			}
			tx.PutSubRow(db, key, version, sub, []byte("c"), []byte("new"))
			if got := names(db); got != "acde" {
				t.Errorf("kind %d: the run sees %q after a write", sub, got)
			}
		})
		run(func(db store.DB) {
			if got := names(db); got != "acde" {
				t.Errorf("kind %d: after the run there is %q", sub, got)
			}
			if v, _ := tx.GetSubRow(db, key, version, sub, []byte("c")); string(v) != "new" {
				t.Errorf("kind %d: c is %q", sub, v)
			}
		})
	}
}

// PeekSubRow doesn't find a row of the write buffer that the transaction has deleted with a range.
func TestPeekSubRowSeesRangeDeletions(t *testing.T) {
	s := storetest.Open(t)
	key, row := []byte("k"), store.Row{Type: store.TypeStream, Spread: true}
	write(t, s, tenant, func(tx *store.Tx) {
		row.Version = tx.NewCollectionVersion()
		for _, name := range []string{"a", "b"} {
			tx.PutSubRow(tx.DB(0), key, row.Version, store.SubEntry, []byte(name), []byte("v"))
		}
		tx.Put(tx.DB(0), key, row)
	})
	write(t, s, tenant, func(tx *store.Tx) {
		tx.DeleteSubRowRange(tx.DB(0), key, row.Version, store.SubEntry, []byte("a"), []byte("b"))
		for name, want := range map[string]bool{"a": false, "b": true} {
			if _, found := tx.PeekSubRow(tx.DB(0), key, row.Version, store.SubEntry, []byte(name)); found != want {
				t.Errorf("row %s: found is %v, want %v", name, found, want)
			}
		}
	})
}
