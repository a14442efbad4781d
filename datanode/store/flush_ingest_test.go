package store_test

import (
	"context"
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// manyRows of one collection are enough for a table of their own.
const manyRows = 8000

func entryName(i int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(i)) }

// putEntries writes rows of the collection "c" in a run.
func putEntries(tx *store.Tx, from, to, step int) {
	for i := from; i < to; i += step {
		tx.PutSub(tx.DB(0), []byte("c"), 1, store.SubEntry, entryName(i), []byte("value"))
	}
}

func entries(s *store.Store, ns uint64) (list []int) {
	read(s, ns, func(tx *store.Tx) {
		for name := range tx.Subs(tx.DB(0), []byte("c"), 1, store.SubEntry, store.Bounds{}) {
			list = append(list, int(binary.BigEndian.Uint64(name)))
		}
	})
	return list
}

func flushBuffers(t *testing.T, s *store.Store) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	if err := s.FlushBuffers(ctx); err != nil {
		t.Fatal(err)
	}
}

// ingested is how many tables write buffers have become.
func ingested(s *store.Store) (n uint64) {
	for _, l := range s.Metrics().Levels {
		n += l.TablesIngested
	}
	return n
}

func largeBuffers(t *testing.T) store.Options {
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.WriteBufferBytes = 8 << 20
	return o
}

// TestRangeOverTwoTables: a range removes all older rows, also where a table ends within it, and none that were written behind it.
func TestRangeOverTwoTables(t *testing.T) {
	s := storetest.OpenWith(t, largeBuffers(t))
	for from := 0; from < 3*manyRows; from += manyRows { // three tables at the bottom, so the new ones end within the range
		write(t, s, tenant, func(tx *store.Tx) { putEntries(tx, from, from+manyRows, 1) })
		flushBuffers(t, s)
	}
	const first = 2*manyRows + 500
	write(t, s, tenant, func(tx *store.Tx) {
		tx.Put(tx.DB(0), []byte("before"), str("v"))
		tx.DeleteSubs(tx.DB(0), []byte("c"), 1, store.SubEntry, entryName(1), entryName(3*manyRows))
	})
	write(t, s, tenant, func(tx *store.Tx) { putEntries(tx, first, first+2*manyRows, 2) })
	want := []int{0}
	for i := range manyRows {
		want = append(want, first+2*i)
	}
	before := ingested(s)
	flushBuffers(t, s)
	if n := ingested(s) - before; n < 4 {
		t.Errorf("the buffer has become %d tables: the test shows nothing", n)
	}
	if got := entries(s, tenant); !slices.Equal(got, want) {
		t.Errorf("%d rows in the new tables, want %d", len(got), len(want))
	}
	if err := s.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := entries(s, tenant); !slices.Equal(got, want) {
		t.Errorf("%d rows after a compaction, want %d", len(got), len(want))
	}
}

// TestAppendsAreIngestedAtBottomLevel: what continues a stream lies where no compaction takes it, although keys on both sides of it change all the time.
func TestAppendsAreIngestedAtBottomLevel(t *testing.T) {
	s := storetest.OpenWith(t, largeBuffers(t))
	for i := range 3 {
		write(t, s, tenant, func(tx *store.Tx) {
			tx.Put(tx.DB(0), []byte("before"), str("v"))
			tx.Put(tx.DB(1), []byte("behind"), str("v"))
			putEntries(tx, i*manyRows, (i+1)*manyRows, 1)
		})
		flushBuffers(t, s)
	}
	levels := s.Metrics().Levels
	if top, bottom := levels[0].TableBytesIngested, levels[len(levels)-1].TableBytesIngested; top > bottom/4 {
		t.Errorf("%d bytes went to level 0, %d to the bottom", top, bottom)
	}
	if n := len(entries(s, tenant)); n != 3*manyRows {
		t.Errorf("%d rows of %d", n, 3*manyRows)
	}
}

// TestFlushWithDamagedTable: a buffer gets into Pebble although the table that encloses its rows is broken just there. A replica would stand still else.
func TestFlushWithDamagedTable(t *testing.T) {
	fs := vfs.NewMem()
	o := closedStoreWithRows(t, fs, 7, 8, 9)
	corruptRow(t, fs, 8)
	s := reopenStore(t, o) // without room for a filter, whose scan would meet the damage too
	write(t, s, 7, func(tx *store.Tx) { putEntries(tx, 0, manyRows, 1) })
	flushBuffers(t, s)
	if s.Damaged() == nil || ingested(s) != 1 {
		t.Errorf("damage %v, %d tables: the first attempt hasn't failed", s.Damaged(), ingested(s))
	}
	if floor, err := s.Flush(t.Context()); err != nil || floor != s.Applied().Index {
		t.Errorf("Pebble holds entry %d of %d: %v", floor, s.Applied().Index, err)
	}
	names, err := fs.List("data/pebble")
	if err != nil || slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, ".dbtmp") }) {
		t.Errorf("the failed attempt has left files: %v, %v", names, err)
	}
}

// TestIdleTablesAreNotEnclosed: no table of two busy tenants encloses that of an idle one between them, which each compaction would rewrite.
func TestIdleTablesAreNotEnclosed(t *testing.T) {
	const before, idle, behind = 7, 8, 9
	keys := func(n, bytes int) func(*store.Tx) {
		return func(tx *store.Tx) {
			for i := range n {
				tx.Put(tx.DB(0), entryName(i), str(strings.Repeat("v", bytes)))
			}
		}
	}
	removal := func(tx *store.Tx) {
		tx.DeleteSubs(tx.DB(0), []byte("c"), 1, store.SubEntry, entryName(0), entryName(1))
	}
	for name, last := range map[string]func(*store.Tx){"rows": keys(1, 1), "a range": removal} {
		t.Run(name, func(t *testing.T) {
			s := storetest.OpenWith(t, largeBuffers(t))
			for _, ns := range []uint64{before, idle, behind} {
				write(t, s, ns, keys(10, 100<<10))
				flushBuffers(t, s)
			}
			write(t, s, before, keys(10, 100<<10))
			write(t, s, behind, last)
			flushBuffers(t, s)
			if n := s.TablesOver(idle); n != 1 {
				t.Errorf("%d tables lie over the idle tenant's rows, want its own alone", n)
			}
		})
	}
}

// TestSmallTablesAreBounded: a stream that grows by small write buffers doesn't leave a table for each write buffer.
func TestSmallTablesAreBounded(t *testing.T) {
	sizetest.LongOnly(t) // the bound applies only from 64 tables on
	s := storetest.Open(t)
	const buffers = 200
	for i := range buffers {
		write(t, s, tenant, func(tx *store.Tx) {
			for k := range 100 {
				tx.PutSub(tx.DB(0), []byte("c"), 1, store.SubEntry, entryName(100*i+k), make([]byte, 1000))
			}
		})
		flushBuffers(t, s)
	}
	levels := s.Metrics().Levels
	if n := levels[len(levels)-1].TablesCount; n > buffers/2 {
		t.Errorf("%d tables at the bottom", n)
	}
	if n := len(entries(s, tenant)); n != 100*buffers {
		t.Errorf("%d rows of %d", n, 100*buffers)
	}
}
