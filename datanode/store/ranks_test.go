package store_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

var rankedKey = []byte("zset")

// ranked is the model of a sorted set's score rows.
type ranked struct {
	rng   *rand.Rand
	names []string
	bytes uint64
}

const rankedVersion = 3

// flip adds the named row if it is missing, and deletes it otherwise.
func (m *ranked) flip(tx *store.Tx, name string) {
	i, exists := slices.BinarySearch(m.names, name)
	if exists {
		tx.DeleteSubRow(tx.DB(0), rankedKey, rankedVersion, store.SubScore, []byte(name))
		m.names, m.bytes = slices.Delete(m.names, i, i+1), m.bytes-uint64(len(name))
	} else {
		tx.PutSubRow(tx.DB(0), rankedKey, rankedVersion, store.SubScore, []byte(name), nil)
		m.names, m.bytes = slices.Insert(m.names, i, name), m.bytes+uint64(len(name))
	}
}

func (m *ranked) name() string { return fmt.Sprintf("%06d", m.rng.IntN(10_000)) }

// save writes the sorted set's key row.
func (m *ranked) save(tx *store.Tx) {
	tx.Put(tx.DB(0), rankedKey, store.Row{Type: store.TypeZSet, Spread: true, Version: rankedVersion, Count: uint64(len(m.names)), Bytes: m.bytes})
}

func (m *ranked) ask(t *testing.T, tx *store.Tx) {
	t.Helper()
	r := tx.Ranks(tx.DB(0), rankedKey, rankedVersion, store.SubScore, nil, int64(len(m.names)))
	low, high := m.name(), m.name()
	if low > high {
		low, high = high, low
	}
	from, _ := slices.BinarySearch(m.names, low)
	to, _ := slices.BinarySearch(m.names, high)
	b := store.Bounds{From: []byte(low), To: []byte(high)}
	if n := r.Count(b); n != int64(to-from) {
		t.Fatalf("%d rows from %s to %s, want %d", n, low, high, to-from)
	}
	if n := r.CountBelow([]byte(low)); n != int64(from) {
		t.Fatalf("%d rows below %s, want %d", n, low, from)
	}
	for _, b := range []store.Bounds{{To: b.From}, {From: b.To}, b} {
		want := slices.DeleteFunc(slices.Clone(m.names), func(name string) bool { return name < string(b.From) || b.To != nil && name >= string(b.To) })
		for range 2 {
			i := 0
			for name := range tx.SubRows(tx.DB(0), rankedKey, rankedVersion, store.SubScore, b) {
				if i == len(want) || string(name) != want[i] {
					t.Fatalf("row %d in %v is %q, want one of %q", i, b, name, want)
				}
				i++
			}
			if i != len(want) {
				t.Fatalf("%d rows in %v, want %q", i, b, want)
			}
			b.Reverse = true
			slices.Reverse(want)
		}
	}
	at := m.rng.IntN(len(m.names))
	if name := r.At(int64(at)); string(name) != m.names[at] {
		t.Fatalf("row %d is %q, want %q", at, name, m.names[at])
	}
	skip := m.rng.IntN(len(m.names))
	if rest, ok := r.Skip(b, int64(skip)); ok != (skip < to-from) || ok && string(rest.From) != m.names[from+skip] {
		t.Fatalf("behind %d of %d rows from %s on there is %q, %v", skip, to-from, low, rest.From, ok)
	}
	b.Reverse = true
	if rest, ok := r.Skip(b, int64(skip)); ok != (skip < to-from) || ok && string(rest.To) != m.names[to-1-skip]+"\x00" {
		t.Fatalf("before %d of %d rows up to %s there is %q, %v", skip, to-from, high, rest.To, ok)
	}
}

// Ranks are correct inside a transaction that changes rows, after its commit, and on a replica that applies it.
func TestRanks(t *testing.T) {
	m := &ranked{rng: rand.New(rand.NewPCG(4, 2))}
	primary := storetest.Open(t)
	replica := storetest.OpenReplica(t, storetest.Options(t, vfs.NewMem(), "data"))
	for round := range sizetest.Pick(t, 6, 60) {
		write(t, primary, tenant, func(tx *store.Tx) {
			changes := 1 + m.rng.IntN(50)
			if round%20 == 0 {
				changes = 4000
			}
			for range changes {
				m.flip(tx, m.name())
			}
			for range 10 { // Flipping a row twice must leave the ranks unchanged.
				name := m.name()
				m.flip(tx, name)
				m.flip(tx, name)
			}
			m.save(tx)
			m.ask(t, tx)
		})
		read(primary, tenant, func(tx *store.Tx) { m.ask(t, tx) })
		primary.StopWrites(store.Quiesced)
		catchUp(t, primary, replica, m.rng)
		primary.ResumeAsPrimary()
		read(replica, tenant, func(tx *store.Tx) { m.ask(t, tx) })
	}
}

// Concurrent readers each see consistent ranks while a writer moves rows.
func TestConcurrentRanks(t *testing.T) {
	s := storetest.Open(t)
	m := &ranked{rng: rand.New(rand.NewPCG(1, 2))}
	write(t, s, tenant, func(tx *store.Tx) {
		for i := range 5000 {
			m.flip(tx, fmt.Sprintf("%06d", 2*i))
		}
	})
	rows := int64(len(m.names))
	run := func(tx *store.Tx, w bool, f func()) {
		s.Namespace(tenant).Begin(tx, store.TxOptions{Write: w, Hashes: []uint64{store.HashKey(0, rankedKey)}})
		defer tx.End()
		f()
		if err := tx.Commit(store.Async); err != nil {
			t.Error(err)
		}
	}
	var readers sync.WaitGroup
	for i := range uint64(4) {
		readers.Go(func() {
			var tx store.Tx
			draw := rand.New(rand.NewPCG(i, 2))
			for range sizetest.Pick(t, 50, 300) {
				run(&tx, false, func() {
					r := tx.Ranks(tx.DB(0), rankedKey, rankedVersion, store.SubScore, nil, rows)
					at := draw.Int64N(rows)
					name := r.At(at)
					if below := r.CountBelow(name); below != at {
						t.Errorf("%q is row %d, and %d are below", name, at, below)
					}
					if up := r.Count(store.Bounds{From: name}); up != rows-at {
						t.Errorf("%d rows from %q on, want %d", up, name, rows-at)
					}
				})
			}
		})
	}
	var tx store.Tx
	for range sizetest.Pick(t, 50, 300) {
		run(&tx, true, func() {
			from := m.names[m.rng.IntN(len(m.names))]
			m.flip(&tx, from)
			for to := m.name(); ; to = m.name() {
				if _, exists := slices.BinarySearch(m.names, to); !exists {
					m.flip(&tx, to)
					return
				}
			}
		})
	}
	readers.Wait()
}

// The rank cache stays within its memory limit by evicting the least recently used sets.
func TestRankCacheEvicts(t *testing.T) {
	const rows = 1500
	sets := sizetest.Pick(t, 25, 200)
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.RowCacheBytes = (4 << 20) * sets / 200
	s := storetest.OpenWith(t, o)
	for version := range uint64(sets) {
		write(t, s, tenant, func(tx *store.Tx) {
			for i := range rows {
				tx.PutSubRow(tx.DB(0), rankedKey, version, store.SubScore, fmt.Appendf(nil, "%06d", i), nil)
			}
		})
	}
	query := func(set int) {
		read(s, tenant, func(tx *store.Tx) {
			if n := tx.Ranks(tx.DB(0), rankedKey, uint64(set), store.SubScore, nil, rows).CountBelow([]byte("001000")); n != 1000 {
				t.Fatalf("set %d: %d rows", set, n)
			}
		})
	}
	cached := func(set int) (ok bool) {
		read(s, tenant, func(tx *store.Tx) { ok = tx.RankCached(tx.DB(0), rankedKey, uint64(set)) })
		return ok
	}
	for round := range 3 {
		for set := 1; set < sets; set++ {
			query(0) // Set 0 is the oldest in the cache, but is in constant use.
			query(set)
			if !cached(0) {
				t.Fatalf("round %d: set %d has evicted set 0", round, set)
			}
		}
		kept, bytes, limit := s.Ranked()
		if kept == 0 || kept == sets || bytes > limit || bytes < limit/2 {
			t.Fatalf("%d of %d sets have fences, which take %d of %d bytes", kept, sets, bytes, limit)
		}
		for set := 1; set < sets; set++ {
			if got, want := cached(set), set > sets-kept; got != want {
				t.Errorf("round %d, with %d of %d sets cached: set %d is cached: %v, want %v", round, kept, sets, set, got, want)
			}
		}
	}
}
