package store

import (
	"bytes"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store/internal/txn/writeindex"
)

// tombstoneCache remembers the key ranges (spans) within a large collection that hold only tombstones, so that later
// scans can seek past them. Popping from one end of a sorted set, or at random from a set, leaves many tombstones until
// Pebble compacts them.
//
// Writing a row splits the span that contains the row. When the cache is full, it is cleared completely, because a
// single scan finds a span again.
type tombstoneCache struct {
	limit    int64 // The approximate memory limit in bytes.
	nonEmpty atomic.Bool

	mu    sync.Mutex
	sets  map[string]*tombstoneSpans // Keyed by the common prefix of a collection's rows.
	bytes int64
}

// tombstoneSpans holds the tombstone spans of the rows with one prefix.
type tombstoneSpans struct {
	mu      sync.Mutex
	spans   []tombstoneSpan // Sorted. No two spans overlap or touch.
	counted int64           // The bytes that tombstoneCache.bytes includes for these spans.
}

// tombstoneSpan is a key range [from, to) that contains no live row.
type tombstoneSpan struct {
	from, to   string
	tombstones int // The approximate number of tombstones in the range.
}

const (
	spanTombstonesMin = 100 // A scan records a span when it skips more consecutive tombstones than this.
	spansMax          = 256 // The most spans for one prefix. The span with the fewest tombstones is evicted first.
	spanKeyMax        = 512 // The maximum length of a span's bounds, in bytes.
	spanOverhead      = 64  // The approximate memory of a span without its bounds, in bytes.
)

// get returns the spans of a prefix, or nil if none are cached.
func (t *tombstoneCache) get(prefix []byte) *tombstoneSpans {
	if !t.nonEmpty.Load() {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sets[string(prefix)]
}

// put stores the spans of a prefix and accounts for their memory. It first clears the cache if the cache is over its
// limit.
func (t *tombstoneCache) put(prefix string, s *tombstoneSpans) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.bytes > t.limit {
		t.sets = nil
		t.bytes = 0
	}
	if t.sets == nil {
		t.sets = make(map[string]*tombstoneSpans)
		t.nonEmpty.Store(true)
	}
	if old := t.sets[prefix]; old != nil {
		t.bytes -= old.counted
	}
	t.sets[prefix] = s
	s.counted = int64(len(prefix)) + s.size()
	t.bytes += s.counted
}

// size returns the approximate memory of the spans, in bytes.
func (s *tombstoneSpans) size() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	size := int64(spanOverhead)
	for i := range s.spans {
		size += int64(len(s.spans[i].from)+len(s.spans[i].to)) + spanOverhead
	}
	return size
}

// rowAdded splits the cached span, if any, that contains a row which was just applied.
func (t *tombstoneCache) rowAdded(key []byte) {
	if !t.nonEmpty.Load() {
		return
	}
	if s := t.get(key[:splitKey(key)]); s != nil {
		s.splitAt(key)
	}
}

// next returns the first span that overlaps [from, to), or the last such span if reverse is set. s may be nil.
func (s *tombstoneSpans) next(from, to []byte, reverse bool) (g tombstoneSpan, ok bool) {
	if s == nil {
		return g, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i := sort.Search(len(s.spans), func(i int) bool { return s.spans[i].to > string(from) })
	if reverse {
		i = sort.Search(len(s.spans), func(i int) bool { return s.spans[i].from >= string(to) }) - 1
	}
	if i < 0 || i == len(s.spans) || s.spans[i].from >= string(to) || s.spans[i].to <= string(from) {
		return g, false
	}
	return s.spans[i], true
}

// add inserts a span, and merges it with the spans that it overlaps or touches.
func (s *tombstoneSpans) add(g tombstoneSpan) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := sort.Search(len(s.spans), func(i int) bool { return s.spans[i].to >= g.from })
	end := i
	for ; end < len(s.spans) && s.spans[end].from <= g.to; end++ {
		old := &s.spans[end]
		g = tombstoneSpan{min(g.from, old.from), max(g.to, old.to), g.tombstones + old.tombstones}
	}
	s.spans = slices.Replace(s.spans, i, end, g)
	s.evict(i)
}

// evict removes the span with the fewest tombstones if there are too many spans. It never removes the span at index
// newest.
func (s *tombstoneSpans) evict(newest int) {
	if len(s.spans) <= spansMax {
		return
	}
	least := (newest + 1) % len(s.spans)
	for i := range s.spans {
		if i != newest && s.spans[i].tombstones < s.spans[least].tombstones {
			least = i
		}
	}
	s.spans = slices.Delete(s.spans, least, least+1)
}

// splitAt splits the span, if any, that contains the key of a new row, so that neither half covers the row.
func (s *tombstoneSpans) splitAt(key []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := sort.Search(len(s.spans), func(i int) bool { return s.spans[i].to > string(key) })
	if i == len(s.spans) || s.spans[i].from > string(key) {
		return
	}
	old := s.spans[i]
	// The halves would be too small, or their bounds too long, to be worth keeping.
	old.tombstones /= 2
	if old.tombstones < spanTombstonesMin/2 || len(key) >= spanKeyMax {
		s.spans = slices.Delete(s.spans, i, i+1)
		return
	}
	right := tombstoneSpan{string(key) + "\x00", old.to, old.tombstones}
	if old.from == string(key) {
		s.spans[i] = right
		return
	}
	s.spans[i] = tombstoneSpan{old.from, string(key), old.tombstones}
	s.spans = slices.Insert(s.spans, i+1, right)
	s.evict(i)
}

func (s *tombstoneSpans) clone() *tombstoneSpans {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &tombstoneSpans{spans: slices.Clone(s.spans)}
}

func (tx *Tx) isWritable() bool { return tx.opts.Write || tx.opts.Exclusive }

// tombstoneSpans returns the key ranges with the given prefix that are known to hold only tombstones, or nil if there
// are none. A write transaction gets a private copy that reflects its own writes, and that is stored in the shared
// cache only when the transaction commits. With committed, it gets the shared spans.
func (tx *Tx) tombstoneSpans(prefix []byte, committed bool) *tombstoneSpans {
	if s := tx.reader.spans[string(prefix)]; s != nil && !committed {
		return s
	}
	s := tx.store.tombstones.get(prefix)
	if s == nil || committed || !tx.isWritable() {
		return s
	}
	s = s.clone()
	tx.eachWriteSetRow(&tx.others, prefix, prefixEnd(prefix), writeindex.Written, func(p *txRow) { s.splitAt(p.key) })
	tx.reader.setTombstoneSpans(prefix, s)
	return s
}

func (r *txReader) setTombstoneSpans(prefix []byte, s *tombstoneSpans) {
	if r.spans == nil {
		r.spans = make(map[string]*tombstoneSpans)
	}
	r.spans[string(prefix)] = s
}

// addTombstoneSpan records that a scan found no live row in its range, and skipped the given number of tombstones there.
func (tx *Tx) addTombstoneSpan(empty subScan, passed int) {
	if max(len(empty.lower), len(empty.upper)) > spanKeyMax {
		return
	}
	private := tx.isWritable() && !empty.committed
	s := tx.tombstoneSpans(empty.prefix, empty.committed)
	if s == nil {
		s = &tombstoneSpans{}
		if private {
			tx.reader.setTombstoneSpans(empty.prefix, s)
		}
	}
	s.add(tombstoneSpan{string(empty.lower), string(empty.upper), passed})
	if !private {
		tx.store.tombstones.put(string(empty.prefix), s)
	}
}

// recordTombstonesBefore records the tombstones that a scan has skipped before row, which is nil at its end. first means that the scan
// has yielded no row yet.
func (tx *Tx) recordTombstonesBefore(row []byte, s subScan, passed int, first bool) {
	if row != nil && s.reverse {
		s.lower = append(bytes.Clone(row), 0)
	} else if row != nil {
		s.upper = row
	}
	if first {
		tx.addTombstoneSpan(s, passed)
		return
	}
	// The tombstones begin after the previous live row, whose key wasn't saved. So scan backwards to that row, which records the
	// range as a side effect. The caller may have written rows by now.
	s.reverse = !s.reverse
	s.continued = false
	if !s.committed {
		s.own = tx.openWriteCursor(&tx.others)
		defer s.own.close()
	}
	tx.scanSubRows(s, func(_, _ []byte) bool { return false })
}

// splitTombstoneSpans cuts a row that the transaction has written out of its private list of tombstone-only key ranges.
func (r *txReader) splitTombstoneSpans(key []byte) {
	if s := r.spans[string(key[:splitKey(key)])]; s != nil {
		s.splitAt(key)
	}
}

// publishTombstoneSpans stores the transaction's private lists of tombstone-only key ranges in the shared cache. It
// must be called only after the transaction's writes are applied.
func (tx *Tx) publishTombstoneSpans() {
	if tx.reader.spans == nil { // Even an empty iteration over a map has a cost.
		return
	}
	for prefix, s := range tx.reader.spans {
		tx.store.tombstones.put(prefix, s)
	}
}

// scanSubRows yields the names and values of a collection's rows, without the range cache. It seeks past the key ranges that are
// known to hold only tombstones, and records any new such ranges that it finds. It isn't an iterator, because the callers'
// variables would then escape to the heap.
func (tx *Tx) scanSubRows(s subScan, yield func(name, value []byte) bool) {
	known := tx.tombstoneSpans(s.prefix, s.committed)
	passed, jumps, first := tx.reader.skipped, 0, !s.continued
	// met is called with each live row, and with nil at the end. It records the key range before the row as holding
	// only tombstones, if the scan skipped many tombstones there, or if that merges or extends known ranges.
	met := func(row []byte) {
		if n := tx.reader.skipped - passed; n > spanTombstonesMin || jumps > 1 || jumps > 0 && n > 0 {
			tx.recordTombstonesBefore(row, s, n, first)
		}
		passed, jumps, first = tx.reader.skipped, 0, false
	}
	for from, to := s.lower, s.upper; bytes.Compare(from, to) < 0; jumps++ {
		low, high := from, to
		g, more := known.next(from, to, s.reverse)
		if more && s.reverse {
			low = []byte(g.to)
		} else if more {
			high = []byte(g.from)
		}
		if bytes.Compare(low, high) < 0 {
			for k, v := range tx.scan(s.own, low, high, s.reverse) {
				met(k)
				if !yield(k[len(s.prefix):], v) {
					return
				}
			}
		}
		if !more {
			break
		}
		from = []byte(g.to)
		if s.reverse {
			from, to = s.lower, []byte(g.from)
		}
	}
	met(nil)
}
