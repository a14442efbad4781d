// Package tabletest gives tests the index rows of a real store, in the three kinds of transactions that use them.
package tabletest

import (
	"testing"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
)

// Rows is the index rows of one database. Its transactions lock no keys, so a test may run one inside another.
type Rows struct {
	TB    testing.TB
	Store *store.Store
}

// New returns the rows of a small, empty store in memory.
func New(tb testing.TB) Rows { return Rows{tb, storetest.Open(tb)} }

// Write calls f like a client's write, and commits.
func (r Rows) Write(f func(table.Table)) { r.run(true, false, f) }

// Query calls f with a snapshot.
func (r Rows) Query(f func(table.Table)) { r.run(false, true, f) }

// Step calls f like the background work, which reads a snapshot, and commits.
func (r Rows) Step(f func(table.Table)) { r.run(true, true, f) }

func (r Rows) run(write, snapshot bool, f func(table.Table)) {
	defer r.Store.Enter().Leave()
	var tx store.Tx
	r.Store.Namespace(1).Begin(&tx, store.TxOptions{Write: write})
	defer tx.End()
	rows := store.Indexes(&tx, tx.DB(0))
	if snapshot {
		rows = rows.Snapshot()
	}
	f(table.New(rows, new(search.Meter)))
	if err := tx.Commit(store.Async); err != nil {
		r.TB.Fatal(err)
	}
}

// CheckBytes fails the test unless the namespace's count of bytes is the size of its rows.
func (r Rows) CheckBytes() {
	r.TB.Helper()
	size := int64(0)
	r.Query(func(t table.Table) {
		for name, value := range t.Scan(nil, nil) {
			size += int64(len(name) + len(value))
		}
	})
	if counted := r.Store.Usage(1).Bytes; counted != size {
		r.TB.Fatalf("the rows have %d bytes, but %d are counted", size, counted)
	}
}
