package store_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	searchindex "github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/storage/evict"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const paddingBytes = 1000

// paddingIndexer has an index row of paddingBytes for each key. A key must only be written once.
type paddingIndexer struct{}

func (paddingIndexer) Load([][]byte) (store.Catalog, error)            { return paddingIndexer{}, nil }
func (paddingIndexer) Maintain(*store.IndexJob) (store.Backlog, error) { return store.Idle, nil }
func (paddingIndexer) Verify(context.Context, store.IndexRows) error   { return nil }
func (paddingIndexer) Covers([]byte) bool                              { return true }

func (paddingIndexer) Update(rows store.IndexRows, key []byte, isNew bool) {
	if isNew {
		rows.Put(key, make([]byte, paddingBytes), store.NoRow)
	} else {
		rows.Delete(key, paddingBytes)
	}
}

// openPadded returns a store whose namespace 1 has a paddingIndexer's index, and what write adds.
func openPadded(t *testing.T, write func(*store.Tx)) (*store.Store, store.Options) {
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.Indexer, o.RowCacheBytes = paddingIndexer{}, 64<<20
	s, tx := storetest.OpenWith(t, o), new(store.Tx)
	define := func(tx *store.Tx) { store.Indexes(tx, tx.DB(0)).SetDefinition([]byte("index"), []byte{1}) }
	for _, step := range []func(*store.Tx){define, write} {
		s.Namespace(1).Begin(tx, store.TxOptions{Write: true, Exclusive: true, Patient: true})
		step(tx)
		err := tx.Commit(store.Local)
		if tx.End(); err != nil {
			t.Fatal(err)
		}
	}
	return s, o
}

// The index rows of a victim count as freed, and may have to be read from the disk.
func TestEvictorWithIndexRows(t *testing.T) {
	const keys, goal = 600, 10 * paddingBytes
	s, _ := openPadded(t, func(tx *store.Tx) {
		for i := range keys {
			tx.Put(tx.DB(0), fmt.Append(nil, "key", i), store.Row{Type: store.TypeString, Data: []byte("v")})
		}
	})
	n, tracker := s.Namespace(1), evict.NewPool(1<<20).NewTracker(evict.Policy{Order: evict.LRU}, keys, 0)
	n.SetEvictionTracker(tracker)
	evictor := n.NewEvictor(tracker)
	defer s.Enter().Leave()
	for before := n.Counters(); before.Keys > 0; before = n.Counters() {
		freed, err := evictor.Evict(new(store.EvictScratch), store.Counters{Bytes: goal})
		if err != nil || freed.Keys > 10 || freed.Bytes != before.Bytes-n.Counters().Bytes {
			t.Fatalf("freed %+v of %+v, leaving %+v: %v", freed, before, n.Counters(), err)
		}
		if evictor.LikelyNeedsNoDisk() {
			t.Fatal("an event loop would evict indexed keys")
		}
	}
}

func TestVerifyIndexRows(t *testing.T) {
	for _, c := range []struct {
		oldSize int
		indexer store.Indexer
		want    string
	}{
		{store.NoRow, paddingIndexer{}, ""},
		{3, paddingIndexer{}, "but its rows add up to"},
		{store.NoRow, searchindex.Indexer{}, "of a search index is invalid"},
	} {
		s, o := openPadded(t, func(tx *store.Tx) { store.Indexes(tx, tx.DB(0)).Put([]byte("row"), []byte("value"), c.oldSize) })
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		o.Indexer = c.indexer
		if _, found := verify(t, o, 1); (len(found) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(found), c.want) {
			t.Errorf("found %+v, want %q", found, c.want)
		}
	}
}
