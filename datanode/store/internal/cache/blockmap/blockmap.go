// Package blockmap reads single rows from Pebble's sstables with one read of the disk, and without Pebble's iterators.
//
// The simple way is Pebble's Get. But it opens an iterator on each level, and each iterator looks its sstable up in the file cache,
// and its filter and indexes in the block cache. The data block is then allocated, and evicts another. All of these steps take locks
// and miss the CPU caches. When the data is much larger than memory, they cost more than the read of the disk and the client's
// socket together, and the cached block is rarely used again.
//
// A Map instead holds, in flat arrays, the position and the last key of every data block, and the Bloom filters of the levels
// above the bottom. A lookup searches these, reads the block into a reused buffer, and decodes it with Pebble's own decoder.
//
// What must hold:
//
//   - A lookup may always decline, and the caller then asks Pebble. It declines for everything unusual: a key within a range deletion,
//     a large block, an sstable in another format or beyond the memory limit, and any error. Only Pebble reports corruption.
//   - A Map answers only for the version of the data that it was built for. The caller numbers these versions. A compaction changes
//     no row, so it needs no new number.
//   - A Map keeps no file open, so it holds neither descriptors nor the space of deleted sstables. It borrows the files that
//     Pebble has open (files.go), and declines for the others.
//   - The block cache still gets the blocks that are in demand: a lookup declines for them (demand.go).
package blockmap

import (
	"bytes"
	"context"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store/internal/cache/loan"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Options configures a Map.
type Options struct {
	Comparer *pebble.Comparer // It must order keys as bytes.Compare does.
	// Open opens the sstable with the given number, for as long as its index is being loaded.
	Open func(number uint64) (vfs.File, error)
	// No more sstables are loaded once the Map takes BytesMax. Reserve takes its memory from the block cache.
	BytesMax int
	Reserve  func(bytes int) (release func())
	// CacheBlocks is the number of blocks that the block cache can hold. With 0, no block is left to it.
	CacheBlocks int
	// Outdated is called by a lookup that a Refresh might have helped. It must not block.
	Outdated func()
}

// Map locates the data blocks of one Pebble database. Refresh and Clear must not be called concurrently with each other.
// The other methods are safe for concurrent use.
type Map struct {
	opts     Options
	current  atomic.Pointer[view] // Nil while the Map is empty.
	files    openFiles
	decoders sync.Pool // Of *decoder.
	loan     loan.Loan
}

// view is the list of sstables at one time. Only the contents of demand change.
type view struct {
	version uint64
	// Each run has sstables that don't overlap, in descending order of their keys. Rows in earlier runs hide those in later ones.
	runs   [][]placedTable
	demand demand // All views share it until the Map is cleared.
}

// placedTable is an sstable with its range of keys.
type placedTable struct {
	smallest, largest []byte
	number            uint64
	*table            // Nil if it isn't loaded.
}

// New returns an empty Map.
func New(opts Options) *Map {
	m := &Map{opts: opts, loan: loan.Loan{Reserve: opts.Reserve}}
	m.decoders.New = func() any { return newDecoder(opts.Comparer) }
	return m
}

// Refresh makes the Map answer for the given version of the data. levels is the result of Pebble's SSTables for that version. It loads
// the sstables that are new, from the top level down, until the memory is used up. If ctx ends, the Map stays as it was.
func (m *Map) Refresh(ctx context.Context, version uint64, levels [][]pebble.SSTableInfo) {
	next := &view{version: version}
	loaded := make(map[uint64]*table)
	if old := m.current.Load(); old != nil {
		next.demand = old.demand
		for _, run := range old.runs {
			for _, placed := range run {
				loaded[placed.number] = placed.table
			}
		}
	} else {
		next.demand = newDemand(m.opts.CacheBlocks)
	}
	used := next.demand.bytes()
	for level, infos := range levels {
		for _, info := range slices.Backward(infos) { // Pebble lists L0 from the oldest to the newest.
			if ctx.Err() != nil {
				return
			}
			var t *table
			if used < m.opts.BytesMax && !info.Virtual {
				t = loaded[uint64(info.BackingSSTNum)]
				if t == nil {
					t = m.load(&info, level < len(levels)-1)
				}
				used += t.bytes()
			}
			next.add(&info, t)
		}
	}
	m.loan.Resize(used)
	m.current.Store(next)
}

// add appends an sstable whose rows are older than those of all sstables that were added before and overlap it.
func (v *view) add(info *pebble.SSTableInfo, t *table) {
	placed := placedTable{smallest: info.Smallest.UserKey, largest: info.Largest.UserKey, number: uint64(info.BackingSSTNum), table: t}
	if n := len(v.runs); n > 0 {
		run := v.runs[n-1]
		order := bytes.Compare(placed.largest, run[len(run)-1].smallest)
		if order < 0 || order == 0 && info.Largest.IsExclusiveSentinel() {
			v.runs[n-1] = append(run, placed)
			return
		}
	}
	v.runs = append(v.runs, []placedTable{placed})
}

// Clear empties the Map, and returns its memory.
func (m *Map) Clear() {
	m.current.Store(nil)
	m.loan.Resize(0)
}

// Get looks a row up in the given version of the data, and calls f with its value if it exists. The value is valid only during that call.
// read is the number of bytes that were read from sstables. If answered is false, f wasn't called, and the caller must ask Pebble.
func (m *Map) Get(version uint64, key []byte, f func(value []byte)) (read uint64, answered bool) {
	v := m.current.Load()
	if v == nil || v.version != version {
		m.opts.Outdated()
		return 0, false
	}
	d := m.decoders.Get().(*decoder)
	defer m.decoders.Put(d)
	prefix := key[:m.opts.Comparer.Split(key)]
	for _, run := range v.runs {
		i := sort.Search(len(run), func(i int) bool { return bytes.Compare(run[i].smallest, key) <= 0 })
		if i == len(run) || bytes.Compare(run[i].largest, key) < 0 {
			continue
		}
		t := &run[i]
		if t.table == nil || !t.usable || t.rangeDeletes.cover(key) {
			return read, false
		}
		if t.filter != nil && !bloom.FilterPolicy(0).MayContain(pebble.TableFilter, t.filter, prefix) {
			continue
		}
		handle, ok := t.findBlock(key)
		if !ok {
			continue
		}
		if handle.Length > blockBytesMax || v.demand.wantsCaching(t.number, handle.Offset) {
			return read, false
		}
		file := m.files.borrow(t.number)
		if file == nil { // A compaction has replaced the sstable, or Pebble hasn't opened it yet.
			m.opts.Outdated()
			return read, false
		}
		value, found := d.readRow(file, t.checksum, handle, key)
		read += handle.Length
		if found == rowSet {
			f(value)
		}
		if found != rowNotInBlock {
			return read, found != rowUnknown
		}
	}
	return read, true
}
