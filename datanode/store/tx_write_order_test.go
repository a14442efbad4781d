package store_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

func rowName(i int) []byte { return fmt.Appendf(nil, "%06d", i) }

// subRows accesses the rows of one kind in one collection.
type subRows struct {
	tx  *store.Tx
	key []byte
	sub store.Sub
}

func (r subRows) put(i int, value string) {
	r.tx.PutSubRow(r.tx.DB(0), r.key, rankedVersion, r.sub, rowName(i), []byte(value))
}

func (r subRows) remove(i int) {
	r.tx.DeleteSubRow(r.tx.DB(0), r.key, rankedVersion, r.sub, rowName(i))
}

func (r subRows) removeRange(from, to int) {
	r.tx.DeleteSubRowRange(r.tx.DB(0), r.key, rankedVersion, r.sub, rowName(from), rowName(to))
}

func (r subRows) scan(b store.Bounds) func(func(name, value []byte) bool) {
	return r.tx.SubRows(r.tx.DB(0), r.key, rankedVersion, r.sub, b)
}

func (r subRows) first(reverse bool) {
	for range r.scan(store.Bounds{Reverse: reverse}) {
		break
	}
}

// stepsOfLongTransactions mix writes with ordered reads. Before the transaction, the rows and the keys 0 to n-1 exist.
var stepsOfLongTransactions = map[string]struct {
	sub  store.Sub
	step func(r subRows, i, n int)
}{
	"append":   {store.SubMember, func(r subRows, i, n int) { r.put(n+i, ""); r.first(false); r.first(true) }},
	"pop last": {store.SubScore, func(r subRows, i, n int) { r.remove(n - 1 - i); r.first(true) }},
	"pop first, push among the popped": {store.SubScore, func(r subRows, i, _ int) {
		r.remove(i)
		r.put(i/2, "")
		r.remove(i / 2)
		r.first(false)
	}},
	"pop own rows": {store.SubEntry, func(r subRows, i, n int) { r.put(n+i, ""); r.remove(n + i); r.first(true) }},
	"trim by range": {store.SubEntry, func(r subRows, i, n int) {
		r.put(n+i, "")
		r.removeRange(0, i+1)
		r.first(false)
	}},
	"rank": {store.SubScore, func(r subRows, i, n int) {
		r.put(n+i, "")
		ranks := r.tx.Ranks(r.tx.DB(0), r.key, rankedVersion, r.sub, nil, int64(n+i+1))
		ranks.CountBelow(rowName(n + i))
		ranks.At(int64(n + i/2))
	}},
	"scan keys": {store.SubMember, func(r subRows, i, n int) {
		r.tx.Delete(r.tx.DB(0), rowName(i))
		r.tx.Put(r.tx.DB(0), rowName(n+i), store.Row{Type: store.TypeString})
		for range r.tx.Keys(r.tx.DB(0), store.KeyBounds{Loose: i%2 == 0}) {
			break
		}
	}},
	"count keys": {store.SubMember, func(r subRows, i, n int) {
		r.tx.Put(r.tx.DB(0), rowName(n+i), store.Row{Type: store.TypeString})
		r.tx.CounterGrowth()
		r.tx.Counters(r.tx.DB(0))
	}},
	"flush": {store.SubMember, func(r subRows, i, _ int) {
		r.tx.Put(r.tx.DB(1), rowName(i), store.Row{Type: store.TypeString})
		r.tx.FlushDB(r.tx.DB(1))
	}},
}

// The last steps of a long transaction examine about as many rows as earlier ones. The collection's key is so long that
// the cache of tombstone spans doesn't help.
func TestStepsOfLongTransactionsCostTheSame(t *testing.T) {
	sizetest.MediumOrLong(t)
	const n = 2400
	key := fmt.Appendf(nil, "key%0600d", 0)
	for name, c := range stepsOfLongTransactions {
		t.Run(name, func(t *testing.T) {
			s := storetest.Open(t)
			write(t, s, tenant, func(tx *store.Tx) {
				for i := range n {
					subRows{tx, key, c.sub}.put(i, "")
					tx.Put(tx.DB(0), rowName(i), store.Row{Type: store.TypeString})
				}
			})
			writeAndAbort(s, func(tx *store.Tx) {
				var work [4]int
				for i := range n {
					before := tx.Skipped() + tx.WritesScanned()
					c.step(subRows{tx, key, c.sub}, i, n)
					work[i/(n/4)] += tx.Skipped() + tx.WritesScanned() - before
				}
				if 2*work[3] > 3*work[1] {
					t.Errorf("the quarters of the transaction examine %d rows", work)
				}
			})
			write(t, s, tenant, func(tx *store.Tx) { tx.FlushDB(tx.DB(0)) }) // The rows have no key row.
		})
	}
}

// orderedModel is the model of a collection's rows.
type orderedModel struct {
	subRows
	rng    *rand.Rand
	values map[int]string
}

const orderedModelRows = 600

// change writes or deletes a few adjacent rows, or many, and returns the rows that it has deleted.
func (m *orderedModel) change() (deleted []int) {
	from := m.rng.IntN(orderedModelRows)
	to, op := from+1+m.rng.IntN([]int{2, 2, 120}[m.rng.IntN(3)]), m.rng.IntN(8)
	byRange := op == 0 && m.sub == store.SubEntry
	if byRange {
		m.removeRange(from, to)
	}
	for i := from; i < to; i++ {
		_, exists := m.values[i]
		switch {
		case op < 4 && exists:
			if delete(m.values, i); !byRange {
				m.remove(i)
			}
			deleted = append(deleted, i)
		case op >= 4 && m.sub == store.SubEntry:
			m.values[i] = fmt.Sprint(m.rng.Int())
			m.put(i, m.values[i])
		case op >= 4 && !exists:
			m.values[i] = ""
			m.put(i, "")
		}
	}
	return deleted
}

// check compares a scan with the model. If nested is set, it changes and scans the collection during the scan.
func (m *orderedModel) check(t *testing.T, nested bool) (deleted []int) {
	t.Helper()
	from := m.rng.IntN(orderedModelRows)
	to := from + m.rng.IntN(orderedModelRows)
	b := store.Bounds{From: rowName(from), To: rowName(to), Reverse: m.rng.IntN(2) == 0}
	values := maps.Clone(m.values)
	want := slices.DeleteFunc(slices.Sorted(maps.Keys(values)), func(i int) bool { return i < from || i >= to })
	if b.Reverse {
		slices.Reverse(want)
	}
	skipDeleted := func(name []byte) {
		for len(want) > 0 && string(name) != string(rowName(want[0])) && slices.Contains(deleted, want[0]) {
			want = want[1:]
		}
	}
	for name, value := range m.scan(b) {
		if skipDeleted(name); len(want) == 0 || string(name) != string(rowName(want[0])) || string(value) != values[want[0]] {
			t.Fatalf("the scan of %s returns %s=%s, want the rows %d", b.From, name, value, want)
		}
		if want = want[1:]; nested && m.rng.IntN(50) == 0 {
			deleted = append(deleted, m.change()...)
			m.check(t, false)
		}
	}
	if skipDeleted(nil); len(want) > 0 {
		t.Fatalf("the scan misses the rows %d", want)
	}
	return deleted
}

// Scans, ranks and point reads see the transaction's writes. A scan doesn't see what is written after it has begun.
func TestScansSeeOwnWrites(t *testing.T) {
	for _, sub := range []store.Sub{store.SubEntry, store.SubScore} {
		s := storetest.Open(t)
		m := orderedModel{rng: rand.New(rand.NewPCG(seedtest.Seed(t), 0)), values: map[int]string{}}
		for range sizetest.Pick(t, 8, 200) {
			write(t, s, tenant, func(tx *store.Tx) {
				m.subRows = subRows{tx, rankedKey, sub}
				for range 40 {
					m.change()
					m.check(t, true)
					i := m.rng.IntN(orderedModelRows)
					_, want := m.values[i]
					if _, got := tx.GetSubRow(tx.DB(0), rankedKey, rankedVersion, sub, rowName(i)); got != want {
						t.Fatalf("row %d exists: %v", i, got)
					}
					if sub == store.SubScore {
						rank, _ := slices.BinarySearch(slices.Sorted(maps.Keys(m.values)), i)
						r := tx.Ranks(tx.DB(0), rankedKey, rankedVersion, sub, nil, int64(len(m.values)))
						if got := r.CountBelow(rowName(i)); got != int64(rank) || want && string(r.At(got)) != string(rowName(i)) {
							t.Fatalf("row %d has rank %d, want %d", i, got, rank)
						}
					}
				}
			})
		}
		write(t, s, tenant, func(tx *store.Tx) { tx.FlushDB(tx.DB(0)) }) // The rows have no key row.
	}
}

// Growth and Counters predict the counters after the commit, whenever they are first called.
func TestGrowthFollowsWrites(t *testing.T) {
	s, rng := storetest.Open(t), rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	for range 50 {
		before, after, first := s.Usage(tenant), store.Counters{}, store.Counters{}
		write(t, s, tenant, func(tx *store.Tx) {
			for range 40 {
				db, key := tx.DB(rng.IntN(2)), rowName(rng.IntN(30))
				switch op := rng.IntN(40); {
				case op == 0:
					tx.FlushDB(db)
				case op == 1:
					tx.SwapDB(tx.DB(0), tx.DB(1))
				case op < 5:
					tx.CounterGrowth()
				case op < 15:
					tx.Delete(db, key)
				default:
					tx.Put(db, key, store.Row{Type: store.TypeString, Data: make([]byte, op), ExpireMS: int64(op%2) << 50})
				}
			}
			g := tx.CounterGrowth()
			after = store.Counters{Keys: before.Keys + g.Keys, Bytes: before.Bytes + g.Bytes, Expires: before.Expires + g.Expires}
			first = tx.Counters(tx.DB(0))
		})
		if got, db := s.Usage(tenant), s.Namespace(tenant).DBCounters(0); got != after || db != first {
			t.Fatalf("the counters are %v and %v, want %v and %v", got, db, after, first)
		}
	}
}
