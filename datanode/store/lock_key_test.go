package store_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
)

// beginOn begins a write transaction that has declared one key. The keys "source" and "destination" have different locks.
func beginOn(t *testing.T, s *store.Store, key string) *store.Tx {
	t.Helper()
	tx := new(store.Tx)
	if !s.Namespace(tenant).Begin(tx, store.TxOptions{Write: true, NoWait: true, Hashes: []uint64{store.HashKey(0, []byte(key))}}) {
		t.Fatalf("the lock of %s is taken", key)
	}
	return tx
}

// The key is written after the transaction has opened its iterators, but before it takes the key's lock.
func TestLockKeySeesTheLatestWrite(t *testing.T) {
	s, key := storetest.Open(t), []byte("destination")
	tx := beginOn(t, s, "source")
	defer tx.End()
	countRows := func(version uint64) (n int) {
		for range tx.SubRows(tx.DB(0), key, version, store.SubGroup, store.Bounds{}) {
			n++
		}
		return n
	}
	countRows(0)
	tagged(tx, red)

	other := beginOn(t, s, "destination")
	putTagged(other, "destination", red, 0)
	err := other.Commit(store.Async)
	if other.End(); err != nil {
		t.Fatal(err)
	}

	store.LockKey(tx, tx.DB(0), key)
	row, _ := tx.Get(tx.DB(0), key)
	if n, found := countRows(row.Version), tagged(tx, red); n != 2 || !slices.Equal(found, []string{"destination"}) {
		t.Errorf("the transaction sees %d of the key's 2 sub rows, and %q in the tag index", n, found)
	}
}

func TestLockKeyDoesNotWait(t *testing.T) {
	s := storetest.Open(t)
	tx, other := beginOn(t, s, "source"), beginOn(t, s, "destination")
	defer tx.End()
	defer other.End()
	defer func() {
		if r, _ := recover().(store.Refusal); !errors.Is(r.Err, store.ErrLockTaken) {
			t.Errorf("got %v, want ErrLockTaken", r.Err)
		}
	}()
	store.LockKey(tx, tx.DB(0), []byte("destination"))
}
