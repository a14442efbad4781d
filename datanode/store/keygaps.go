package store

import (
	"bytes"
	"iter"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
)

// keyGaps remembers where walks over keys have passed over many removed ones, as gapTable does for the rows of a collection: Pebble keeps them
// until it compacts, and each SCAN and RANDOMKEY would pass over all of them again.
//
// Nobody holds the keys of a database while it is walked over, so a gap is learned in two steps. It is shown to those that write first, who
// remove it with a row of theirs that comes into it. Then it is walked over once more: what had come before, that walk meets.
type keyGaps struct {
	list atomic.Pointer[[]keyGap] // in order; none overlaps another. It is never changed
	mu   sync.Mutex               // held to replace it
	last uint64                   // number that was given
}

type keyGap struct {
	gap
	number uint64 // of its show; 0: it is sure. Nobody may pass over it before
}

const (
	keyGapsMax = 1024 // of all databases
	learnMost  = 8    // gaps of one walk
)

// at returns the first gap that ends behind a key.
func (l keyGapList) at(key []byte) int {
	return sort.Search(len(l), func(i int) bool { return l[i].to > string(key) })
}

type keyGapList []keyGap

func (g *keyGaps) load() keyGapList {
	if l := g.list.Load(); l != nil {
		return *l
	}
	return nil
}

// change replaces the list by what f makes of a copy.
func (g *keyGaps) change(f func(l keyGapList) keyGapList) {
	g.mu.Lock()
	defer g.mu.Unlock()
	l := []keyGap(f(slices.Clone(g.load())))
	g.list.Store(&l)
}

// came takes the row of a key that was applied, and may be new.
func (g *keyGaps) came(key []byte) {
	l := g.load()
	if i := l.at(key); i == len(l) || l[i].from > string(key) {
		return
	}
	g.change(func(l keyGapList) keyGapList {
		i := l.at(key)
		if i == len(l) || l[i].from > string(key) {
			return l
		}
		old := l[i]
		l = slices.Delete(l, i, i+1)
		if old.passed /= 2; old.number != 0 || old.passed < passedMany/2 || len(key) >= gapKeyMax {
			return l
		}
		for _, half := range []gap{{string(key) + "\x00", old.to, old.passed}, {old.from, string(key), old.passed}} {
			if half.from < half.to {
				l = slices.Insert(l, i, keyGap{half, 0})
			}
		}
		return l.bound()
	})
}

// bound forgets the gap that passes over the fewest rows if there are too many.
func (l keyGapList) bound() keyGapList {
	for len(l) > keyGapsMax {
		least := 0
		for i := range l {
			if l[i].passed < l[least].passed {
				least = i
			}
		}
		l = slices.Delete(l, least, least+1)
	}
	return l
}

// show has those that write look at a gap that is still to be walked over once more, and returns its number.
func (g *keyGaps) show(found gap) (number uint64) {
	g.change(func(l keyGapList) keyGapList {
		i := l.at([]byte(found.from))
		end := i
		for end < len(l) && l[end].from < found.to {
			end++
		}
		g.last++
		number = g.last
		return slices.Replace(l, i, end, keyGap{found, number})
	})
	return number
}

// settle says whether a gap that was shown is one, and joins it with those that it touches.
func (g *keyGaps) settle(number uint64, is bool) {
	g.change(func(l keyGapList) keyGapList {
		i := slices.IndexFunc(l, func(k keyGap) bool { return k.number == number })
		if i < 0 { // a row has come, or another walk has found more
			return l
		}
		if !is {
			return slices.Delete(l, i, i+1)
		}
		l[i].number = 0
		if i+1 < len(l) && l[i+1].number == 0 && l[i+1].from == l[i].to {
			l[i].to, l[i].passed = l[i+1].to, l[i].passed+l[i+1].passed
			l = slices.Delete(l, i+1, i+2)
		}
		if i > 0 && l[i-1].number == 0 && l[i-1].to == l[i].from {
			l[i-1].to, l[i-1].passed = l[i].to, l[i-1].passed+l[i].passed
			l = slices.Delete(l, i, i+1)
		}
		return l.bound()
	})
}

// next returns the first gap in [from, to) that may be passed over.
func (l keyGapList) next(from, to []byte) (gap, bool) {
	for i := l.at(from); i < len(l) && l[i].from < string(to); i++ {
		if l[i].number == 0 {
			return l[i].gap, true
		}
	}
	return gap{}, false
}

// learn walks over a gap once more, by what the store is now.
func (s *Store) learn(found gap) {
	if max(len(found.from), len(found.to)) > gapKeyMax {
		return
	}
	number, empty := s.keyGaps.show(found), false
	defer func() {
		s.keyGaps.settle(number, empty)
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

// keyRows yields the rows of keys in [lower, upper) as merged does, but passes over no gap that is known, and learns those that it meets.
func (tx *Tx) keyRows(own *writeCursor, lower, upper []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(k, v []byte) bool) {
		var found []gap
		defer func() {
			for _, g := range found {
				tx.store.learn(g)
			}
		}()
		from, passed := bytes.Clone(lower), tx.passed
		// met is called with where removed rows end.
		met := func(at []byte) {
			if n := tx.passed - passed; n > passedMany && len(found) < learnMost {
				found = append(found, gap{string(from), string(at), n})
			}
			passed = tx.passed
		}
		known := tx.store.keyGaps.load()
		for bytes.Compare(from, upper) < 0 {
			g, more := known.next(from, upper)
			more = more && !tx.hasKeyIn(g)
			high := upper
			if more {
				high = []byte(g.from)
			}
			if bytes.Compare(from, high) < 0 {
				tx.counts = true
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
func (tx *Tx) hasKeyIn(g gap) bool {
	if !tx.writes() {
		return false
	}
	return slices.ContainsFunc(tx.keys.rows, func(p pending) bool {
		return p.dirty && p.here && string(p.key) >= g.from && string(p.key) < g.to
	})
}
