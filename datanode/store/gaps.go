package store

import (
	"bytes"
	"iter"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
)

// gapTable remembers where walks over the rows of a collection have passed over many removed ones, so that the next ones don't:
// what is taken from an end of a sorted set, or at random from a set, leaves removed rows behind until Pebble has compacted
// them. It hears of every row that is applied, and forgets everything when it's full: it's found again by one walk.
type gapTable struct {
	limit int64 // bytes, about
	some  atomic.Bool

	mu    sync.Mutex
	sets  map[string]*gapSet // by the prefix of the rows' keys
	bytes int64
}

// gapSet is the gaps between the rows of one prefix.
type gapSet struct {
	mu      sync.Mutex
	gaps    []gap // in order; none touches another
	counted int64 // bytes, as the table last counted them
}

// gap says that no row lies from one key on to before another.
type gap struct {
	from, to string
	passed   int // removed rows, about
}

const (
	passedMany = 100 // removed rows in a row are a gap worth remembering
	gapsMax    = 256 // of one prefix; what passes over the fewest goes first
	gapKeyMax  = 512 // bytes of a key that is remembered
	gapBytes   = 64  // of memory, beside its keys, about
)

// of returns what is known of a prefix; nil: nothing.
func (t *gapTable) of(prefix []byte) *gapSet {
	if !t.some.Load() {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sets[string(prefix)]
}

// put sets what is known of a prefix, and counts its memory.
func (t *gapTable) put(prefix string, s *gapSet) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.bytes > t.limit {
		t.sets, t.bytes = nil, 0
	}
	if t.sets == nil {
		t.sets = make(map[string]*gapSet)
		t.some.Store(true)
	}
	if old := t.sets[prefix]; old != nil {
		t.bytes -= old.counted
	}
	t.sets[prefix] = s
	s.counted = int64(len(prefix)) + s.size()
	t.bytes += s.counted
}

// size is the memory that the gaps take, about.
func (s *gapSet) size() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	size := int64(gapBytes)
	for i := range s.gaps {
		size += int64(len(s.gaps[i].from)+len(s.gaps[i].to)) + gapBytes
	}
	return size
}

// came takes a row that was applied.
func (t *gapTable) came(key []byte) {
	if !t.some.Load() {
		return
	}
	if s := t.of(key[:splitKey(key)]); s != nil {
		s.cut(key)
	}
}

// next returns the first gap in [from, to), or the last one in reverse.
func (s *gapSet) next(from, to []byte, reverse bool) (g gap, ok bool) {
	if s == nil {
		return g, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i := sort.Search(len(s.gaps), func(i int) bool { return s.gaps[i].to > string(from) })
	if reverse {
		i = sort.Search(len(s.gaps), func(i int) bool { return s.gaps[i].from >= string(to) }) - 1
	}
	if i < 0 || i == len(s.gaps) || s.gaps[i].from >= string(to) || s.gaps[i].to <= string(from) {
		return g, false
	}
	return s.gaps[i], true
}

// add joins a gap with those that it touches.
func (s *gapSet) add(g gap) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := sort.Search(len(s.gaps), func(i int) bool { return s.gaps[i].to >= g.from })
	end := i
	for ; end < len(s.gaps) && s.gaps[end].from <= g.to; end++ {
		old := &s.gaps[end]
		g = gap{min(g.from, old.from), max(g.to, old.to), g.passed + old.passed}
	}
	s.gaps = slices.Replace(s.gaps, i, end, g)
	s.bound(i)
}

// bound forgets the gap that passes over the fewest rows, but for a new one, if there are too many.
func (s *gapSet) bound(newest int) {
	if len(s.gaps) <= gapsMax {
		return
	}
	least := (newest + 1) % len(s.gaps)
	for i := range s.gaps {
		if i != newest && s.gaps[i].passed < s.gaps[least].passed {
			least = i
		}
	}
	s.gaps = slices.Delete(s.gaps, least, least+1)
}

// cut has a row lie between two gaps that has come into one.
func (s *gapSet) cut(key []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := sort.Search(len(s.gaps), func(i int) bool { return s.gaps[i].to > string(key) })
	if i == len(s.gaps) || s.gaps[i].from > string(key) {
		return
	}
	old := s.gaps[i]
	if old.passed /= 2; old.passed < passedMany/2 || len(key) >= gapKeyMax { // it isn't worth to keep two of them
		s.gaps = slices.Delete(s.gaps, i, i+1)
		return
	}
	right := gap{string(key) + "\x00", old.to, old.passed}
	if old.from == string(key) {
		s.gaps[i] = right
		return
	}
	s.gaps[i] = gap{old.from, string(key), old.passed}
	s.gaps = slices.Insert(s.gaps, i+1, right)
	s.bound(i)
}

func (s *gapSet) clone() *gapSet {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &gapSet{gaps: slices.Clone(s.gaps)}
}

// ownGaps is what a writing run knows of a prefix. It becomes everybody's with the run's rows.
type ownGaps struct {
	prefix string
	set    *gapSet
}

func (tx *Tx) writes() bool { return tx.run.Write || tx.run.Exclusive }

// gaps returns what is known of a prefix, as the transaction sees it; nil: nothing.
func (tx *Tx) gaps(prefix []byte) *gapSet {
	for i := range tx.own {
		if tx.own[i].prefix == string(prefix) {
			return tx.own[i].set
		}
	}
	s := tx.store.gaps.of(prefix)
	if s == nil || !tx.writes() {
		return s
	}
	s = s.clone()
	for i := range tx.others.rows {
		if p := &tx.others.rows[i]; p.dirty && p.here && bytes.HasPrefix(p.key, prefix) {
			s.cut(p.key)
		}
	}
	tx.own = append(tx.own, ownGaps{string(prefix), s})
	return s
}

// note remembers a gap that a walk has passed over.
func (tx *Tx) note(prefix, from, to []byte, passed int) {
	if max(len(from), len(to)) > gapKeyMax {
		return
	}
	s := tx.gaps(prefix)
	if s == nil {
		s = &gapSet{}
		if tx.writes() {
			tx.own = append(tx.own, ownGaps{string(prefix), s})
		}
	}
	s.add(gap{string(from), string(to), passed})
	if !tx.writes() {
		tx.store.gaps.put(string(prefix), s)
	}
}

// cut takes a row that the transaction has written.
func (tx *Tx) cut(key []byte) {
	for i := range tx.own {
		if bytes.HasPrefix(key, []byte(tx.own[i].prefix)) {
			tx.own[i].set.cut(key)
		}
	}
}

// keepGaps tells everybody, now that the run's rows are theirs, too.
func (tx *Tx) keepGaps() {
	for i := range tx.own {
		tx.store.gaps.put(tx.own[i].prefix, tx.own[i].set)
	}
}

// between yields the rows of a prefix in [lower, upper), as merged does, but passes over no gap that is known, and remembers
// those that it meets.
func (tx *Tx) between(prefix, lower, upper []byte, reverse bool) iter.Seq2[[]byte, []byte] {
	return func(yield func(k, v []byte) bool) {
		known, own := tx.gaps(prefix), tx.openWriteCursor(&tx.others, lower, upper, reverse)
		tx.sought += len(tx.others.rows)
		passed, jumps, first := tx.passed, 0, true
		// met is called with each row, and with nil at the end.
		met := func(row []byte) {
			if n := tx.passed - passed; n > passedMany || jumps > 1 || jumps > 0 && n > 0 {
				low, high := lower, upper
				if row != nil && reverse {
					low = append(bytes.Clone(row), 0)
				} else if row != nil {
					high = row
				}
				if first {
					tx.note(prefix, low, high, n)
				} else if len(tx.others.rows) <= passedMany { // which each walk looks at
					for range tx.between(prefix, low, high, !reverse) { // the way back begins with the gap, and ends with the row before
						break
					}
				}
			}
			passed, jumps, first = tx.passed, 0, false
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
						tx.reuseWriteCursor(own)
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
		tx.reuseWriteCursor(own)
	}
}
