package store

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/store/prefetch"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
)

// keyFilter is an in-memory Bloom filter over the rows of all Redis keys and collection members, except list elements.
// It lets most inserts, and reads of missing rows, skip the lookup in the write buffers and sstables. It has no false
// negatives, because every written row is added and deletions remove nothing. If the members don't fit into the memory
// limit, the filter covers only the keys.
//
// A background scan builds the filter after Open, and rebuilds it when it is over capacity. The new filter is stored in
// the field next before the scan starts, and concurrent writes add their rows to it too. So the new filter misses no
// row.
type keyFilter struct {
	current     atomic.Pointer[filterBits] // The complete filter, or nil if there is none.
	next        atomic.Pointer[filterBits] // The filter that is being built, or nil.
	build       sync.Mutex                 // Serializes builds, which share next.
	limit       int64                      // Memory limit of one filter, in bytes.
	rowsMin     int64                      // Minimum capacity of a filter, in rows.
	lastMembers int64                      // Number of members that the last scan found. Guarded by build.
	full        signal                     // Notified when current is over capacity.
}

// filterBits is a split block Bloom filter. Each row sets one bit in each of the eight words of one block, so a lookup
// touches a single CPU cache line. See Putze, Sanders and Singler, "Cache-, Hash- and Space-Efficient Bloom Filters",
// and Apache Parquet's BloomFilter.md.
type filterBits struct {
	words    []atomic.Uint32
	members  bool  // The filter covers the members of collections as well as the Redis keys.
	capacity int64 // Number of rows that the filter is sized for.
	rows     atomic.Int64
}

const (
	blockWords = 8
	blockRows  = 21 // Rows per block. This is about 12 bits per row, for a false positive rate of about 0.5%.

	filterRowsMin = 1 << 20
	filterTries   = 3 // Maximum number of scans per build. The number of members is only known after the first scan.
	// filterScanMax is the total size of the data, in bytes, above which no filter is built, because a build may read
	// all of the data.
	filterScanMax = 2 << 30
)

// filterSalts are the multipliers that select a bit in each word. They are taken from Parquet's Bloom filter.
var filterSalts = [blockWords]uint32{0x47b6137b, 0x44974d91, 0x8824ad5b, 0xa2b7289d, 0x705495c7, 0x2df1424b, 0x9efc4947, 0x5c6bfb31}

func newFilterBits(rows int64, members bool) *filterBits {
	blocks := (rows + blockRows - 1) / blockRows
	return &filterBits{words: make([]atomic.Uint32, blocks*blockWords), capacity: blocks * blockRows, members: members}
}

// prefault touches every page of the filter, so that the kernel maps them now. Otherwise the page faults would happen
// inside the group commit, where they delay all tenants.
func (b *filterBits) prefault(yield func()) {
	const pageWords, stepPages = 4 << 10 / 4, 16
	for page := 0; page*pageWords < len(b.words); page++ {
		b.words[page*pageWords].Store(0)
		if page%stepPages == stepPages-1 {
			yield()
		}
	}
}

func filterBytes(rows int64) int64 { return rows / blockRows * blockWords * 4 }

// block returns the block for a row. hash is the xxhash of the row's key.
func (b *filterBits) block(hash uint64) []atomic.Uint32 {
	blocks := uint64(len(b.words) / blockWords)
	at := (hash >> 32) * blocks >> 32 * blockWords
	return b.words[at : at+blockWords : at+blockWords]
}

func (b *filterBits) add(hash uint64) {
	words, fresh := b.block(hash), false
	for i := range words {
		bit := uint32(1) << (uint32(hash) * filterSalts[i] >> 27)
		if words[i].Load()&bit == 0 {
			words[i].Or(bit)
			fresh = true
		}
	}
	if fresh {
		b.rows.Add(1)
	}
}

func (b *filterBits) has(hash uint64) bool {
	words := b.block(hash)
	for i := range words {
		if words[i].Load()>>(uint32(hash)*filterSalts[i]>>27)&1 == 0 {
			return false
		}
	}
	return true
}

// definitelyAbsent reports whether the row with this hash definitely doesn't exist. The caller must hold the lock of the Redis
// key that the row belongs to, or treat the result as a hint.
func (f *keyFilter) definitelyAbsent(hash uint64, member bool) bool {
	b := f.current.Load()
	return b != nil && (b.members || !member) && !b.has(hash)
}

// prefetch starts loading a row's block into the CPU cache.
func (f *keyFilter) prefetch(hash uint64) {
	if b := f.current.Load(); b != nil {
		prefetch.Slice(b.block(hash))
	}
}

// add adds a written row to the current filter, and to the filter that is being built. It must load f.next before
// f.current. A finishing build sets f.current and then clears f.next, so this order can't miss the new filter.
func (f *keyFilter) add(hash uint64, member bool) {
	next, current := f.next.Load(), f.current.Load()
	if next != nil && (next.members || !member) {
		next.add(hash)
	}
	if current == nil || current == next || (member && !current.members) {
		return
	}
	current.add(hash)
	if current.rows.Load() > current.capacity {
		f.full.notify()
	}
}

// filterDelay is the time between Open and the first build of the filter. Right after a restart or a full sync, the CPU
// is needed for more urgent work.
const filterDelay = time.Second

// filterRetryInterval is how often a store without a filter tries again to build one.
const filterRetryInterval = 10 * time.Minute

// filterLoop builds the filter, and rebuilds it with a larger capacity whenever it is over capacity.
func (s *Store) filterLoop(ctx context.Context) {
	if !retry.Sleep(ctx, filterDelay) {
		return
	}
	again := time.NewTicker(filterRetryInterval)
	defer again.Stop()
	for {
		if err := s.buildFilter(ctx); err != nil && ctx.Err() == nil {
			s.opts.Logger.Error("build the key filter; continuing without it", "err", err)
		}
		select { // Discard a notification that the old filter sent during the build.
		case <-s.filter.full:
		default:
		}
		for wait := true; wait; {
			select {
			case <-ctx.Done():
				return
			case <-s.filter.full:
				wait = false
			case <-again.C: // If there is no filter, try again: the data may have shrunk, or a read error may be gone.
				wait = s.filter.current.Load() != nil
			}
		}
	}
}

// buildFilter replaces the filter with one that has room for at least twice the current number of rows. The new filter
// covers keys and members if these fit into the memory limit, and otherwise only keys. If the keys don't fit either, or
// the data exceeds filterScanMax, the store is left without a filter.
func (s *Store) buildFilter(ctx context.Context) error {
	f := &s.filter
	f.build.Lock()
	defer f.build.Unlock()
	guess, grown := 2*f.lastMembers, f.nextCapacity()
	for try := 1; ; try++ {
		total := s.TotalCounters()
		rows := max(2*total.Keys+guess, f.rowsMin)
		members := filterBytes(rows) <= f.limit
		if !members {
			rows = max(2*total.Keys, f.rowsMin)
		}
		if filterBytes(rows) > f.limit || total.Bytes > filterScanMax {
			f.current.Store(nil)
			f.next.Store(nil)
			return nil
		}
		b := newFilterBits(max(rows, grown), members)
		b.prefault(s.opts.Yield)
		saw, err := s.fillFilter(ctx, b)
		if err != nil {
			f.current.Store(nil)
			return err
		}
		f.lastMembers = saw
		if !members || b.rows.Load() <= b.capacity/4*3 || try == filterTries {
			f.current.Store(b)
			f.next.CompareAndSwap(b, nil)
			return nil
		}
		guess = max(2*saw, 2*guess) // The scan found more members than estimated, so try again with a larger filter.
	}
}

// nextCapacity returns the minimum capacity of the next filter, in rows. An overfull filter grows by a large factor, up
// to the memory limit, so that rebuilds are rare: each rebuild scans all rows, and takes most of a CPU core away from
// the workload.
func (f *keyFilter) nextCapacity() int64 {
	const growth = 16
	b := f.current.Load()
	if b == nil || b.rows.Load() <= b.capacity {
		return 0
	}
	return min(growth*b.capacity, f.limit/(blockWords*4)*blockRows)
}

// fillFilter adds all existing rows to b, and returns the number of member rows that it added. It first publishes b in
// filter.next, so that rows applied during the scan are added too.
func (s *Store) fillFilter(ctx context.Context, b *filterBits) (members int64, err error) {
	s.filter.next.Store(b)
	defer func() {
		if err != nil {
			s.filter.next.Store(nil)
		}
	}()
	if err := s.flushAll(ctx); err != nil { // Flush first, because the scan reads only Pebble.
		return 0, err
	}
	for from := []byte{0}; from != nil; {
		var added int64
		added, from, err = s.fillFilterFrom(ctx, b, from)
		if err != nil {
			return 0, err
		}
		members += added
	}
	return members, nil
}

// filterPartBytes is how much of the scan uses one iterator. An iterator keeps the sstables that compactions replace on the disk.
const filterPartBytes = 16 << 20

// fillFilterFrom does one part of fillFilter's scan. It returns the first key of the next part, or nil at the end.
func (s *Store) fillFilterFrom(ctx context.Context, b *filterBits, from []byte) (members int64, next []byte, err error) {
	it, err := s.db.NewIter(pebble.IterOptions{LowerBound: from})
	if err != nil {
		return 0, nil, fmt.Errorf("scan rows: %w", err)
	}
	defer func() {
		if e := it.Close(); err == nil && e != nil {
			err = fmt.Errorf("scan rows: %w", e)
		}
	}()
	// A row is added after the next one has been read, so that its block is in the CPU cache by then. The initial hash of 0 is harmless.
	work, pending := yieldBudget{yield: s.opts.Yield}, uint64(0)
	defer func() { b.add(pending) }()
	add := func(hash uint64) {
		prefetch.Slice(b.block(hash))
		b.add(pending)
		pending = hash
	}
	scanned := 0
	for ok := it.First(); ok; {
		if scanned >= filterPartBytes {
			return members, slices.Clone(it.Key()), nil
		}
		value := it.LazyValue()
		size := len(it.Key()) + value.Len()
		scanned += size
		if work.countRowAndYield(size) && ctx.Err() != nil {
			return 0, nil, ctx.Err()
		}
		k, good := parseRowKey(it.Key())
		switch {
		case !good || k.ns == 0:
		case k.kind == kindKey:
			add(xxhash.Sum64(it.Key()))
		case k.kind == kindMember && b.members && isElement(it.Key()):
		case k.kind == kindMember && b.members:
			add(xxhash.Sum64(it.Key()))
			members++
		default: // The rows that the filter covers sort first in each database, so skip to the next database.
			ok = it.SeekGE(prefixEnd(keyspacePrefix(k.ns, k.ks)))
			continue
		}
		ok = it.Next()
	}
	return members, nil, nil
}
