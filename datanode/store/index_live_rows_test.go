package store_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

const churnedRows = 300

// churnedIndex is a constant number of index rows, which move to random names.
type churnedIndex struct {
	t      *testing.T
	store  *store.Store
	random *rand.Rand
	names  []string
}

func newChurnedIndex(t *testing.T) *churnedIndex {
	x := &churnedIndex{t: t, store: storetest.Open(t), random: rand.New(rand.NewPCG(seedtest.Seed(t), 0))}
	x.run(true, func(rows store.IndexRows) {
		for range churnedRows {
			x.names = append(x.names, x.insert(rows))
		}
	})
	return x
}

func (x *churnedIndex) run(write bool, f func(store.IndexRows)) {
	defer x.store.Enter().Leave()
	var tx store.Tx
	x.store.Namespace(tenant).Begin(&tx, store.TxOptions{Write: write})
	defer tx.End()
	f(store.Indexes(&tx, tx.DB(0)))
	if err := tx.Commit(store.Async); err != nil {
		x.t.Error(err)
	}
}

func (x *churnedIndex) newName() string { return fmt.Sprintf("%016x", x.random.Uint64()) }

func (x *churnedIndex) insert(rows store.IndexRows) string {
	name := x.newName()
	rows.Put([]byte(name), []byte(name), store.NoRow)
	return name
}

func (x *churnedIndex) move(rows store.IndexRows, count int) {
	for range count {
		name := &x.names[x.random.IntN(len(x.names))]
		rows.Delete([]byte(*name), len(*name))
		*name = x.insert(rows)
	}
}

func (x *churnedIndex) churn(transactions int) {
	for range transactions {
		x.run(true, func(rows store.IndexRows) { x.move(rows, 50) })
	}
}

// check compares a random scan with the names.
func (x *churnedIndex) check(rows store.IndexRows, names []string) {
	x.t.Helper()
	from, to, limit := x.newName(), x.newName(), 1+x.random.IntN(churnedRows/2)
	want := slices.DeleteFunc(slices.Sorted(slices.Values(names)), func(name string) bool { return name < from || name >= to })
	if x.random.IntN(2) == 0 {
		rows = rows.Reversed()
		slices.Reverse(want)
	}
	var got []string
	for _, value := range rows.Scan([]byte(from), []byte(to)) {
		got = append(got, string(value))
		if len(got) == limit {
			break
		}
	}
	if want = want[:min(limit, len(want))]; !slices.Equal(got, want) {
		x.t.Fatalf("[%s, %s):\n got %q\nwant %q", from, to, got, want)
	}
}

func TestIndexScansAmongTombstones(t *testing.T) {
	x := newChurnedIndex(t)
	x.churn(40)
	for round := range 200 {
		if round%20 == 0 {
			x.store.ForgetLiveIndexRows(tenant)
		}
		x.run(false, func(rows store.IndexRows) {
			rows = rows.Snapshot()
			before := slices.Clone(x.names)
			x.check(rows, before)
			x.churn(1)
			x.check(rows, before)
		})
		x.run(true, func(rows store.IndexRows) {
			x.move(rows, 20)
			x.check(rows.Snapshot(), x.names)
		})
	}
}

func TestIndexScanCopiesOnlyRangesWithTombstones(t *testing.T) {
	x := newChurnedIndex(t)
	scan := func() (copied int) {
		x.run(false, func(rows store.IndexRows) { countIndexRows(rows) })
		return x.store.ForgetLiveIndexRows(tenant)
	}
	if err := x.store.FlushBuffers(t.Context()); err != nil {
		t.Fatal(err)
	}
	if copied := scan(); copied != 0 {
		t.Errorf("%d bytes are copied without tombstones", copied)
	}
	x.churn(12)
	if scan() == 0 {
		t.Error("nothing is copied from among tombstones")
	}
}

func countIndexRows(rows store.IndexRows) (n int) {
	for range rows.Snapshot().Scan(nil, nil) {
		n++
	}
	return n
}

func TestIndexRangeIsCopiedDuringWrites(t *testing.T) {
	x := newChurnedIndex(t)
	x.churn(40)
	for range 30 {
		x.store.ForgetLiveIndexRows(tenant)
		var done atomic.Bool
		var query sync.WaitGroup
		query.Go(func() {
			defer done.Store(true)
			x.run(false, func(rows store.IndexRows) { countIndexRows(rows) })
		})
		for n := 0; n < 500 && !done.Load(); n++ {
			x.run(true, func(rows store.IndexRows) { x.move(rows, 1) })
		}
		query.Wait()
		found := map[string]bool{}
		x.run(false, func(rows store.IndexRows) {
			for name := range rows.Snapshot().Scan(nil, nil) {
				found[string(name)] = true
			}
		})
		if !slices.Equal(slices.Sorted(maps.Keys(found)), slices.Sorted(slices.Values(x.names))) {
			t.Fatal("the copy has missed a write")
		}
	}
}
