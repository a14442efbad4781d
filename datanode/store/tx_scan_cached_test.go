package store_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// cachedCollection is a collection of rows with a model of their values.
type cachedCollection struct {
	t    *testing.T
	rng  *rand.Rand
	rows map[string]string
}

var cachedKey = []byte("cached")

func (c *cachedCollection) randomName() []byte { return fmt.Appendf(nil, "%03d", c.rng.IntN(900)) }

// change writes or deletes some consecutive rows.
func (c *cachedCollection) change(tx *store.Tx) {
	first, count, kind := c.rng.IntN(900), 1<<c.rng.IntN(8), c.rng.IntN(10)
	if kind == 0 {
		tx.DeleteSubRowRange(tx.DB(0), cachedKey, 1, store.SubEntry, fmt.Appendf(nil, "%03d", first), fmt.Appendf(nil, "%03d", min(first+count, 900)))
	}
	for i := first; i < min(first+count, 900); i++ {
		name := fmt.Sprintf("%03d", i)
		delete(c.rows, name)
		switch {
		case kind == 0:
		case kind < 4:
			tx.DeleteSubRow(tx.DB(0), cachedKey, 1, store.SubEntry, []byte(name))
		default:
			c.rows[name] = strings.Repeat(string(c.randomName()), c.rng.IntN(4)*15)
			if c.rng.IntN(2000) == 0 {
				c.rows[name] = strings.Repeat("too large for a page", 500)
			}
			tx.PutSubRow(tx.DB(0), cachedKey, 1, store.SubEntry, []byte(name), []byte(c.rows[name]))
		}
	}
}

// check compares the start of a random range with the model.
func (c *cachedCollection) check(tx *store.Tx) {
	b := store.Bounds{Reverse: c.rng.IntN(2) == 0}
	if c.rng.IntN(3) > 0 {
		b.From = c.randomName()
	}
	if c.rng.IntN(3) > 0 {
		b.To = c.randomName()
	}
	var got, want []string
	for name, value := range c.rows {
		if name >= string(b.From) && (b.To == nil || name < string(b.To)) {
			want = append(want, name+value)
		}
	}
	slices.Sort(want)
	if b.Reverse {
		slices.Reverse(want)
	}
	limit := 1 << c.rng.IntN(11)
	for name, value := range tx.SubRows(tx.DB(0), cachedKey, 1, store.SubEntry, b) {
		got = append(got, string(name)+string(value))
		if len(got) == limit {
			break
		}
	}
	if !slices.Equal(got, want[:min(limit, len(want))]) {
		c.t.Errorf("from %q to %q, reverse %v: got %.6q, want %.6q", b.From, b.To, b.Reverse, got, want)
	}
}

func beginOnCachedKey(s *store.Store, write bool) *store.Tx {
	tx := new(store.Tx)
	s.Namespace(tenant).Begin(tx, store.TxOptions{Write: write, Hashes: []uint64{store.HashKey(0, cachedKey)}})
	return tx
}

// TestCachedScans: scans match a model inside transactions that are committed or discarded, and for concurrent readers on the primary
// and on a replica, while pages are loaded and evicted.
func TestCachedScans(t *testing.T) {
	s := storetest.Open(t)
	replica := follow(t, s)
	c := cachedCollection{t: t, rng: rand.New(rand.NewPCG(seedtest.Seed(t), 1)), rows: map[string]string{}}
	cachedBytes := 0
	for round := 0; round < 300 && !t.Failed(); round++ {
		before := maps.Clone(c.rows)
		tx := beginOnCachedKey(s, true)
		for range 1 + c.rng.IntN(3) {
			c.change(tx)
			c.check(tx)
		}
		if c.rng.IntN(4) == 0 {
			c.rows = before
		} else if err := tx.Commit(store.Async); err != nil {
			t.Fatal(err)
		}
		tx.End()
		for replica.seen < s.Applied().Index {
			replica.applyNext(1)
		}
		if round%50 == 0 {
			if err := s.FlushBuffers(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		var readers sync.WaitGroup
		for _, node := range []*store.Store{s, s, replica.Store} {
			reader := cachedCollection{t: t, rng: rand.New(rand.NewPCG(c.rng.Uint64(), 1)), rows: c.rows}
			readers.Go(func() {
				tx := beginOnCachedKey(node, false)
				defer tx.End()
				reader.check(tx)
			})
		}
		if c.rng.IntN(3) == 0 {
			s.RangeCache().EvictIdle()
		}
		readers.Wait()
		cachedBytes = max(cachedBytes, min(s.RangeCache().Bytes(), replica.RangeCache().Bytes()))
	}
	if cachedBytes < 20<<10 {
		t.Errorf("at most %d bytes were cached: little was tested", cachedBytes)
	}
}

// TestChangingCollectionIsReadFromMemory: writes between the reads don't send the reads back to Pebble.
func TestChangingCollectionIsReadFromMemory(t *testing.T) {
	s := storetest.Open(t)
	put := func(i int) {
		write(t, s, tenant, func(tx *store.Tx) {
			tx.PutSubRow(tx.DB(0), cachedKey, 1, store.SubEntry, fmt.Appendf(nil, "%03d", i), nil)
		})
	}
	count := func() (rows int) {
		tx := beginOnCachedKey(s, false)
		defer tx.End()
		for range tx.SubRows(tx.DB(0), cachedKey, 1, store.SubEntry, store.Bounds{}) {
			rows++
		}
		return rows
	}
	put(0)
	if err := s.FlushBuffers(t.Context()); err != nil {
		t.Fatal(err)
	}
	const rounds = 600
	before := s.BlockLookups()
	for i := range rounds {
		put(i)
		if rows := count(); rows != i+1 {
			t.Fatalf("%d rows, want %d", rows, i+1)
		}
	}
	if lookups := s.BlockLookups() - before; lookups > rounds/4 { // Background work makes a few.
		t.Errorf("%d lookups of blocks in %d rounds", lookups, rounds)
	}
}

// Writing long strings doesn't grow the row cache. A piece of a string is cached once it is read, and later writes update it.
func TestPiecesTakeNoSlots(t *testing.T) {
	s := storetest.Open(t)
	name := func(i int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(i)) }
	set := func(pieces int, letter byte) []byte {
		value := bytes.Repeat([]byte{letter}, 2<<10)
		write(t, s, tenant, func(tx *store.Tx) {
			for i := range pieces {
				tx.PutSubRow(tx.DB(0), []byte("long"), 1, store.SubMember, name(i), value)
			}
		})
		return value
	}
	set(100, 'a') // Makes each shard allocate its initial slots.
	before, _ := s.ReadStats()
	for _, letter := range []byte("bc") {
		want := set(2000, letter)
		if now, _ := s.ReadStats(); letter == 'b' && now.RowBytes != before.RowBytes {
			t.Errorf("the row cache has grown from %d to %d bytes", before.RowBytes, now.RowBytes)
		}
		read(s, tenant, func(tx *store.Tx) {
			if got, _ := tx.GetSubRow(tx.DB(0), []byte("long"), 1, store.SubMember, name(0)); !bytes.Equal(got, want) {
				t.Errorf("got %.10q, want %.10q", got, want)
			}
		})
	}
	if after, _ := s.ReadStats(); after.RowHits != before.RowHits+1 {
		t.Errorf("%d hits, want that of the second read", after.RowHits-before.RowHits)
	}
}
