package store

import (
	"bytes"
	"iter"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
)

// tombstoneCache remembers where walks over the rows of a collection have passed over many removed ones, so that the next ones don't:
// what is taken from an end of a sorted set, or at random from a set, leaves removed rows behind until Pebble has compacted
// them. It hears of every row that is applied, and forgets everything when it's full: it's found again by one walk.
type tombstoneCache struct {
	limit    int64 // bytes, about
	nonEmpty atomic.Bool

	mu    sync.Mutex
	sets  map[string]*tombstoneSpans // by the prefix of the rows' keys
	bytes int64
}

// tombstoneSpans is the gaps between the rows of one prefix.
type tombstoneSpans struct {
	mu      sync.Mutex
	spans   []tombstoneSpan // in order; none touches another
	counted int64           // bytes, as the table last counted them
}

// tombstoneSpan says that no row lies from one key on to before another.
type tombstoneSpan struct {
	from, to   string
	tombstones int // removed rows, about
}

const (
	spanTombstonesMin = 100 // removed rows in a row are a gap worth remembering
	spansMax          = 256 // of one prefix; what passes over the fewest goes first
	spanKeyMax        = 512 // bytes of a key that is remembered
	spanOverhead      = 64  // of memory, beside its keys, about
)

// get returns what is known of a prefix; nil: nothing.
func (t *tombstoneCache) get(prefix []byte) *tombstoneSpans {
	if !t.nonEmpty.Load() {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sets[string(prefix)]
}

// put sets what is known of a prefix, and counts its memory.
func (t *tombstoneCache) put(prefix string, s *tombstoneSpans) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.bytes > t.limit {
		t.sets, t.bytes = nil, 0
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

// size is the memory that the gaps take, about.
func (s *tombstoneSpans) size() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	size := int64(spanOverhead)
	for i := range s.spans {
		size += int64(len(s.spans[i].from)+len(s.spans[i].to)) + spanOverhead
	}
	return size
}

// rowAdded takes a row that was applied.
func (t *tombstoneCache) rowAdded(key []byte) {
	if !t.nonEmpty.Load() {
		return
	}
	if s := t.get(key[:splitKey(key)]); s != nil {
		s.splitAt(key)
	}
}

// next returns the first gap in [from, to), or the last one in reverse.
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

// add joins a gap with those that it touches.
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

// evict forgets the gap that passes over the fewest rows, but for a new one, if there are too many.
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

// splitAt has a row lie between two gaps that has come into one.
func (s *tombstoneSpans) splitAt(key []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := sort.Search(len(s.spans), func(i int) bool { return s.spans[i].to > string(key) })
	if i == len(s.spans) || s.spans[i].from > string(key) {
		return
	}
	old := s.spans[i]
	if old.tombstones /= 2; old.tombstones < spanTombstonesMin/2 || len(key) >= spanKeyMax { // it isn't worth to keep two of them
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

// txTombstoneSpans is what a writing run knows of a prefix. It becomes everybody's with the run's rows.
type txTombstoneSpans struct {
	prefix string
	set    *tombstoneSpans
}

func (tx *Tx) writes() bool { return tx.opts.Write || tx.opts.Exclusive }

// tombstoneSpans returns what is known of a prefix, as the transaction sees it; nil: nothing.
func (tx *Tx) tombstoneSpans(prefix []byte) *tombstoneSpans {
	for i := range tx.reader.spans {
		if tx.reader.spans[i].prefix == string(prefix) {
			return tx.reader.spans[i].set
		}
	}
	s := tx.store.tombstones.get(prefix)
	if s == nil || !tx.writes() {
		return s
	}
	s = s.clone()
	for i := range tx.others.rows {
		if p := &tx.others.rows[i]; p.dirty && p.exists && bytes.HasPrefix(p.key, prefix) {
			s.splitAt(p.key)
		}
	}
	tx.reader.spans = append(tx.reader.spans, txTombstoneSpans{string(prefix), s})
	return s
}

// addTombstoneSpan remembers a gap that a walk has passed over.
func (tx *Tx) addTombstoneSpan(prefix, from, to []byte, passed int) {
	if max(len(from), len(to)) > spanKeyMax {
		return
	}
	s := tx.tombstoneSpans(prefix)
	if s == nil {
		s = &tombstoneSpans{}
		if tx.writes() {
			tx.reader.spans = append(tx.reader.spans, txTombstoneSpans{string(prefix), s})
		}
	}
	s.add(tombstoneSpan{string(from), string(to), passed})
	if !tx.writes() {
		tx.store.tombstones.put(string(prefix), s)
	}
}

// splitTombstoneSpans takes a row that the transaction has written.
func (r *txReader) splitTombstoneSpans(key []byte) {
	for i := range r.spans {
		if bytes.HasPrefix(key, []byte(r.spans[i].prefix)) {
			r.spans[i].set.splitAt(key)
		}
	}
}

// publishTombstoneSpans tells everybody, now that the run's rows are theirs, too.
func (tx *Tx) publishTombstoneSpans() {
	for i := range tx.reader.spans {
		tx.store.tombstones.put(tx.reader.spans[i].prefix, tx.reader.spans[i].set)
	}
}

// scanSubRows yields the rows of a prefix in [lower, upper), as merged does, but passes over no gap that is known, and remembers
// those that it meets.
func (tx *Tx) scanSubRows(prefix, lower, upper []byte, reverse bool) iter.Seq2[[]byte, []byte] {
	return func(yield func(k, v []byte) bool) {
		known, own := tx.tombstoneSpans(prefix), tx.openWriteCursor(&tx.others, lower, upper, reverse)
		tx.reader.writesScanned += len(tx.others.rows)
		passed, jumps, first := tx.reader.skipped, 0, true
		// met is called with each row, and with nil at the end.
		met := func(row []byte) {
			if n := tx.reader.skipped - passed; n > spanTombstonesMin || jumps > 1 || jumps > 0 && n > 0 {
				low, high := lower, upper
				if row != nil && reverse {
					low = append(bytes.Clone(row), 0)
				} else if row != nil {
					high = row
				}
				if first {
					tx.addTombstoneSpan(prefix, low, high, n)
				} else if len(tx.others.rows) <= spanTombstonesMin { // which each walk looks at
					for range tx.scanSubRows(prefix, low, high, !reverse) { // the way back begins with the gap, and ends with the row before
						break
					}
				}
			}
			passed, jumps, first = tx.reader.skipped, 0, false
		}
		for from, to := lower, upper; bytes.Compare(from, to) < 0; jumps++ {
			low, high := from, to
			g, more := known.next(from, to, reverse)
			if more && reverse {
				low = []byte(g.to)
			} else if more {
				high = []byte(g.from)
			}
			if bytes.Compare(low, high) < 0 {
				for k, v := range tx.scan(own, low, high, reverse) {
					if met(k); !yield(k, v) {
						tx.reader.reuseWriteCursor(own)
						return
					}
				}
			}
			if !more {
				break
			}
			if from = []byte(g.to); reverse {
				from, to = lower, []byte(g.from)
			}
		}
		met(nil)
		tx.reader.reuseWriteCursor(own)
	}
}
