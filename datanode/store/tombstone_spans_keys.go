package store

import (
	"bytes"
	"iter"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
)

// keyTombstones remembers where walks over keys have passed over many removed ones, as tombstoneCache does for the rows of a collection: Pebble keeps them
// until it compacts, and each SCAN and RANDOMKEY would pass over all of them again.
//
// Nobody holds the keys of a database while it is walked over, so a gap is learned in two steps. It is shown to those that write first, who
// remove it with a row of theirs that comes into it. Then it is walked over once more: what had come before, that walk meets.
type keyTombstoneCache struct {
	list         atomic.Pointer[[]keySpan] // in order; none overlaps another. It is never changed
	mu           sync.Mutex                // held to replace it
	lastProposal uint64                    // number that was given
}

type keySpan struct {
	tombstoneSpan
	proposal uint64 // of its show; 0: it is sure. Nobody may pass over it before
}

const (
	keySpansMax     = 1024 // of all databases
	spansPerScanMax = 8    // gaps of one walk
)

// at returns the first gap that ends behind a key.
func (l keySpanList) at(key []byte) int {
	return sort.Search(len(l), func(i int) bool { return l[i].to > string(key) })
}

type keySpanList []keySpan

func (g *keyTombstoneCache) load() keySpanList {
	if l := g.list.Load(); l != nil {
		return *l
	}
	return nil
}

// update replaces the list by what f makes of a copy.
func (g *keyTombstoneCache) update(f func(l keySpanList) keySpanList) {
	g.mu.Lock()
	defer g.mu.Unlock()
	l := []keySpan(f(slices.Clone(g.load())))
	g.list.Store(&l)
}

// rowAdded takes the row of a key that was applied, and may be new.
func (g *keyTombstoneCache) rowAdded(key []byte) {
	l := g.load()
	if i := l.at(key); i == len(l) || l[i].from > string(key) {
		return
	}
	g.update(func(l keySpanList) keySpanList {
		i := l.at(key)
		if i == len(l) || l[i].from > string(key) {
			return l
		}
		old := l[i]
		l = slices.Delete(l, i, i+1)
		if old.tombstones /= 2; old.proposal != 0 || old.tombstones < spanTombstonesMin/2 || len(key) >= spanKeyMax {
			return l
		}
		for _, half := range []tombstoneSpan{{string(key) + "\x00", old.to, old.tombstones}, {old.from, string(key), old.tombstones}} {
			if half.from < half.to {
				l = slices.Insert(l, i, keySpan{half, 0})
			}
		}
		return l.evict()
	})
}

// evict forgets the gap that passes over the fewest rows if there are too many.
func (l keySpanList) evict() keySpanList {
	for len(l) > keySpansMax {
		least := 0
		for i := range l {
			if l[i].tombstones < l[least].tombstones {
				least = i
			}
		}
		l = slices.Delete(l, least, least+1)
	}
	return l
}

// propose has those that write look at a gap that is still to be walked over once more, and returns its number.
func (g *keyTombstoneCache) propose(found tombstoneSpan) (number uint64) {
	g.update(func(l keySpanList) keySpanList {
		i := l.at([]byte(found.from))
		end := i
		for end < len(l) && l[end].from < found.to {
			end++
		}
		g.lastProposal++
		number = g.lastProposal
		return slices.Replace(l, i, end, keySpan{found, number})
	})
	return number
}

// confirm says whether a gap that was shown is one, and joins it with those that it touches.
func (g *keyTombstoneCache) confirm(number uint64, is bool) {
	g.update(func(l keySpanList) keySpanList {
		i := slices.IndexFunc(l, func(k keySpan) bool { return k.proposal == number })
		if i < 0 { // a row has come, or another walk has found more
			return l
		}
		if !is {
			return slices.Delete(l, i, i+1)
		}
		l[i].proposal = 0
		if i+1 < len(l) && l[i+1].proposal == 0 && l[i+1].from == l[i].to {
			l[i].to, l[i].tombstones = l[i+1].to, l[i].tombstones+l[i+1].tombstones
			l = slices.Delete(l, i+1, i+2)
		}
		if i > 0 && l[i-1].proposal == 0 && l[i-1].to == l[i].from {
			l[i-1].to, l[i-1].tombstones = l[i].to, l[i-1].tombstones+l[i].tombstones
			l = slices.Delete(l, i, i+1)
		}
		return l.evict()
	})
}

// next returns the first gap in [from, to) that may be passed over.
func (l keySpanList) next(from, to []byte) (tombstoneSpan, bool) {
	for i := l.at(from); i < len(l) && l[i].from < string(to); i++ {
		if l[i].proposal == 0 {
			return l[i].tombstoneSpan, true
		}
	}
	return tombstoneSpan{}, false
}

// verifyTombstoneSpan walks over a gap once more, by what the store is now.
func (s *Store) verifyTombstoneSpan(found tombstoneSpan) {
	if max(len(found.from), len(found.to)) > spanKeyMax {
		return
	}
	number, empty := s.keyTombstones.propose(found), false
	defer func() {
		s.keyTombstones.confirm(number, empty)
		if r := recover(); r != nil {
			if _, ok := r.(Damage); !ok {
				panic(r)
			} // whoever needs what can't be read will say so
		}
	}()
	tx := &Tx{store: s}
	defer tx.release()
	for range tx.scan(new(writeCursor), []byte(found.from), []byte(found.to), false) {
		return
	}
	empty = true
}

// scanKeyRows yields the rows of keys in [lower, upper) as merged does, but passes over no gap that is known, and learns those that it meets.
func (tx *Tx) scanKeyRows(own *writeCursor, lower, upper []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(k, v []byte) bool) {
		var found []tombstoneSpan
		defer func() {
			for _, g := range found {
				tx.store.verifyTombstoneSpan(g)
			}
		}()
		from, passed := bytes.Clone(lower), tx.reader.skipped
		// met is called with where removed rows end.
		met := func(at []byte) {
			if n := tx.reader.skipped - passed; n > spanTombstonesMin && len(found) < spansPerScanMax {
				found = append(found, tombstoneSpan{string(from), string(at), n})
			}
			passed = tx.reader.skipped
		}
		known := tx.store.keyTombstones.load()
		for bytes.Compare(from, upper) < 0 {
			g, more := known.next(from, upper)
			more = more && !tx.hasKeyIn(g)
			high := upper
			if more {
				high = []byte(g.from)
			}
			if bytes.Compare(from, high) < 0 {
				tx.reader.countSkipped = true
				for k, v := range tx.scan(own, from, high, false) {
					if met(k); !yield(k, v) {
						return
					}
					from = append(append(from[:0], k...), 0)
				}
				met(high)
			}
			if !more {
				return
			}
			from = append(from[:0], g.to...)
		}
	}
}

// hasKeyIn says whether the run itself has written a key into a gap.
func (tx *Tx) hasKeyIn(g tombstoneSpan) bool {
	if !tx.writes() {
		return false
	}
	return slices.ContainsFunc(tx.keys.rows, func(p txRow) bool {
		return p.dirty && p.exists && string(p.key) >= g.from && string(p.key) < g.to
	})
}
