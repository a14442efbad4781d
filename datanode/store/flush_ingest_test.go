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
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// manyRows is enough rows for a flush to give their collection its own sstable.
const manyRows = 8000

func entryName(i int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(i)) }

// putEntries writes sub rows of the collection "c".
func putEntries(tx *store.Tx, from, to, step int) {
	for i := from; i < to; i += step {
		tx.PutSubRow(tx.DB(0), []byte("c"), 1, store.SubEntry, entryName(i), []byte("value"))
	}
}

func entries(s *store.Store, ns uint64) (list []int) {
	read(s, ns, func(tx *store.Tx) {
		for name := range tx.SubRows(tx.DB(0), []byte("c"), 1, store.SubEntry, store.Bounds{}) {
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

// ingested returns the number of sstables that flushes have produced.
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

// A range deletion removes all older rows, even if the flush splits the range across sstables. It removes no rows that were
// written after it.
func TestRangeOverTwoTables(t *testing.T) {
	s := storetest.OpenWith(t, largeBuffers(t))
	for from := 0; from < 3*manyRows; from += manyRows { // Three bottom-level sstables, so that the new ones are split within the range.
		write(t, s, tenant, func(tx *store.Tx) { putEntries(tx, from, from+manyRows, 1) })
		flushBuffers(t, s)
	}
	const first = 2*manyRows + 500
	write(t, s, tenant, func(tx *store.Tx) {
		tx.Put(tx.DB(0), []byte("before"), str("v"))
		tx.DeleteSubRowRange(tx.DB(0), []byte("c"), 1, store.SubEntry, entryName(1), entryName(3*manyRows))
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

// Rows appended to a stream are ingested at the bottom level, where compactions don't rewrite them, even though keys on both
// sides of the stream change in every flush.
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

// A flush succeeds even if an existing sstable is corrupt in the key range of the new rows. Otherwise a replica would stall.
// The fake clock keeps the sweeper from finding the damage first.
func TestFlushWithDamagedTable(t *testing.T) { bubbletest.Run(t, testFlushWithDamagedTable) }

func testFlushWithDamagedTable(t *testing.T) {
	fs := vfs.NewMem()
	o := closedStoreWithRows(t, fs, 7, 8, 9)
	corruptRow(t, fs, 8)
	s := reopenStore(t, o) // Has no memory for a key filter, whose scan would also hit the damage.
	write(t, s, 7, func(tx *store.Tx) { putEntries(tx, 0, manyRows, 1) })
	flushBuffers(t, s)
	if s.FirstCorruption() == nil || ingested(s) != 1 {
		t.Errorf("damage %v, %d tables: the first attempt hasn't failed", s.FirstCorruption(), ingested(s))
	}
	if floor, err := s.Flush(t.Context()); err != nil || floor != s.Applied().Index {
		t.Errorf("Pebble holds entry %d of %d: %v", floor, s.Applied().Index, err)
	}
	names, err := fs.List("data/pebble")
	if err != nil || slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, ".dbtmp") }) {
		t.Errorf("the failed attempt has left files: %v, %v", names, err)
	}
}

// A flush of two busy tenants must not produce an sstable that spans an idle tenant between them. Every compaction of that
// sstable would rewrite the idle tenant's rows.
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
		tx.DeleteSubRowRange(tx.DB(0), []byte("c"), 1, store.SubEntry, entryName(0), entryName(1))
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

// A stream that grows by many small flushes doesn't leave one sstable per flush.
func TestSmallTablesAreBounded(t *testing.T) {
	sizetest.MediumOrLong(t) // the bound applies only from 64 tables on
	s := storetest.Open(t)
	const buffers = 200
	for i := range buffers {
		write(t, s, tenant, func(tx *store.Tx) {
			for k := range 100 {
				tx.PutSubRow(tx.DB(0), []byte("c"), 1, store.SubEntry, entryName(100*i+k), make([]byte, 1000))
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

// A key whose expiry moves again and again leaves one tombstone in a flush, for the row of the expiry index that was flushed before.
func TestFlushOmitsShortLivedExpiryRows(t *testing.T) {
	s := storetest.OpenWith(t, largeBuffers(t))
	defer s.KeepTombstones()()
	first := time.Now().Add(time.Hour).UnixMilli()
	expireAt := func(ms int64) {
		write(t, s, tenant, func(tx *store.Tx) {
			tx.Put(tx.DB(0), []byte("k"), store.Row{Type: store.TypeString, ExpireMS: ms})
		})
	}
	expireAt(first)
	flushBuffers(t, s)
	for i := range int64(100) {
		expireAt(first + (i+1)%50) // It returns to the flushed time, and leaves it again.
	}
	expireAt(first + 100)
	flushBuffers(t, s)
	if err := s.Verify(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "Pebble counts the tombstones", func() bool { return s.Metrics().Keys.TombstoneCount > 0 })
	if n := s.Metrics().Keys.TombstoneCount; n != 1 {
		t.Errorf("the sstables have %d tombstones, want 1", n)
	}
}
