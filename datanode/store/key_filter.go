package store

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/store/prefetch"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/cespare/xxhash/v2"
)

// keyFilter knows, within a bound of memory, of key rows and members that they are not there: what most writes of
// new ones and many reads would otherwise ask every write buffer and sstable for. It may take an absent row for a present
// one, never the other way round: each applied row is added, deletions take nothing away. Where members would take
// it over its bound, it knows the key rows alone. It knows no elements of lists (isElement).
//
// It is built behind, by a scan, at open and when more rows have come than it has room for. A row that is
// applied while the scan runs is added to the new filter too, and the scan begins after that: so a row is
// seen by the one or by the other.
type keyFilter struct {
	current     atomic.Pointer[filterBits] // holds every row; nil while none does
	next        atomic.Pointer[filterBits] // is being built
	build       sync.Mutex                 // one at a time: next is one
	limit       int64                      // bytes
	rowsMin     int64                      // rows that a filter has room for
	lastMembers int64                      // members at the last scan; only the builder uses it
	full        signal                     // whole has no more room
}

// filterBits is a split block Bloom filter: each row sets one bit in each of the eight words of one block, so
// a question costs one line of the processor's cache. (Putze, Sanders, Singler: "Cache-, Hash- and
// Space-Efficient Bloom Filters"; Apache Parquet's BloomFilter.md.)
type filterBits struct {
	words    []atomic.Uint32
	members  bool  // holds them too
	capacity int64 // rows
	rows     atomic.Int64
}

const (
	blockWords = 8
	blockRows  = 21 // about 12 bits a row: one absent row in two hundred is taken for a present one

	filterRowsMin = 1 << 20
	filterTries   = 3 // scans for one filter: how many members there are is known after the first
	// filterScanMax is the size of rows, in bytes, up to which a filter is built: a scan may read them all.
	filterScanMax = 2 << 30
)

// filterSalts are the odd constants of Parquet's filter.
var filterSalts = [blockWords]uint32{0x47b6137b, 0x44974d91, 0x8824ad5b, 0xa2b7289d, 0x705495c7, 0x2df1424b, 0x9efc4947, 0x5c6bfb31}

func newFilterBits(rows int64, members bool) *filterBits {
	blocks := (rows + blockRows - 1) / blockRows
	return &filterBits{words: make([]atomic.Uint32, blocks*blockWords), capacity: blocks * blockRows, members: members}
}

// prefault has the kernel map the filter's memory. Else the first rows would each wait for a page, in commits that all tenants wait for.
func (b *filterBits) prefault(yield func()) {
	const pageWords, stepPages = 4 << 10 / 4, 16
	for page := 0; page*pageWords < len(b.words); page++ {
		if b.words[page*pageWords].Store(0); page%stepPages == stepPages-1 {
			yield()
		}
	}
}

func filterBytes(rows int64) int64 { return rows / blockRows * blockWords * 4 }

// block returns the words of a row's block; hash is the xxhash of its key.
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

// absent says that a row is certainly not there. Its caller holds the row's stripe.
func (f *keyFilter) absent(hash uint64, member bool) bool {
	b := f.current.Load()
	return b != nil && (b.members || !member) && !b.has(hash)
}

// prefetch asks the processor for the block of a row.
func (f *keyFilter) prefetch(hash uint64) {
	if b := f.current.Load(); b != nil {
		prefetch.Slice(b.block(hash))
	}
}

// add takes a row that was applied. It loads next before whole: when a build ends, next becomes whole, so this order never misses
// the new filter.
func (f *keyFilter) add(hash uint64, member bool) {
	next, whole := f.next.Load(), f.current.Load()
	if next != nil && (next.members || !member) {
		next.add(hash)
	}
	if whole == nil || whole == next || (member && !whole.members) {
		return
	}
	if whole.add(hash); whole.rows.Load() > whole.capacity {
		f.full.notify()
	}
}

// filterDelay is how long a store that was opened serves before its keys are scanned: a restart, or the end of
// a full sync, has more urgent work for the processor.
const filterDelay = time.Second

// filterRetryInterval is between two looks at whether a filter that was given up is possible now.
const filterRetryInterval = 10 * time.Minute

// filterLoop builds the filter, and a larger one when it gets crowded.
func (s *Store) filterLoop(ctx context.Context) {
	if !retry.Sleep(ctx, filterDelay) {
		return
	}
	again := time.NewTicker(filterRetryInterval)
	defer again.Stop()
	for {
		if err := s.buildFilter(ctx); err != nil && ctx.Err() == nil {
			s.opts.Logger.Error("build the filter of keys; reads go without it", "err", err)
		}
		select { // rows that came meanwhile are in the new one
		case <-s.filter.full:
		default:
		}
		for wait := true; wait; {
			select {
			case <-ctx.Done():
				return
			case <-s.filter.full:
				wait = false
			case <-again.C: // there may be fewer rows now, or a disk that can be read again
				wait = s.filter.current.Load() != nil
			}
		}
	}
}

// buildFilter replaces the filter by one with room for twice the rows that there are: for keys and members, or,
// where that would take more than its limit, for keys alone, or by none.
func (s *Store) buildFilter(ctx context.Context) error {
	f := &s.filter
	f.build.Lock()
	defer f.build.Unlock()
	guess, grown := 2*f.lastMembers, f.nextCapacity()
	for try := 1; ; try++ {
		total := s.Total()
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
		saw, err := s.scanInto(ctx, b)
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
		guess = max(2*saw, 2*guess) // there were more members than anybody knew
	}
}

// nextCapacity returns how many rows the next filter has room for at least. A crowded one is followed by a much larger one, as far as the limit goes: each
// scan reads all rows, and takes most of a processor from the load that has just added them.
func (f *keyFilter) nextCapacity() int64 {
	const growth = 16
	b := f.current.Load()
	if b == nil || b.rows.Load() <= b.capacity {
		return 0
	}
	return min(growth*b.capacity, f.limit/(blockWords*4)*blockRows)
}

// scanInto fills a filter with every row, while those that are applied go into it too, and returns the number of
// members.
func (s *Store) scanInto(ctx context.Context, b *filterBits) (members int64, err error) {
	s.filter.next.Store(b)
	defer func() {
		if err != nil {
			s.filter.next.Store(nil)
		}
	}()
	if err := s.flushAll(ctx); err != nil { // Pebble alone is scanned
		return 0, err
	}
	it, err := s.db.NewIter(nil)
	if err != nil {
		return 0, fmt.Errorf("scan rows: %w", err)
	}
	defer func() {
		if e := it.Close(); err == nil && e != nil {
			err = fmt.Errorf("scan rows: %w", e)
		}
	}()
	work := yieldBudget{yield: s.opts.Yield}
	for ok := it.First(); ok; {
		if v := it.LazyValue(); work.add(len(it.Key())+v.Len()) && ctx.Err() != nil {
			return 0, ctx.Err()
		}
		k, good := parseRowKey(it.Key())
		switch {
		case !good || k.ns == 0:
		case k.kind == kindKey:
			b.add(xxhash.Sum64(it.Key()))
		case k.kind == kindMember && b.members && isElement(it.Key()):
		case k.kind == kindMember && b.members:
			b.add(xxhash.Sum64(it.Key()))
			members++
		default: // what is no member: on to the next keyspace
			ok = it.SeekGE(prefixEnd(keyspacePrefix(k.ns, k.ks)))
			continue
		}
		ok = it.Next()
	}
	return members, nil
}
