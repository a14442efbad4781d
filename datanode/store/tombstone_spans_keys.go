package store

import (
	"bytes"
	"iter"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store/internal/txn/writeindex"
)

// keyTombstoneCache remembers the ranges (spans) of Redis keys that hold only tombstones. Pebble keeps tombstones until
// it compacts them, so every SCAN and RANDOMKEY would otherwise step over all of them again.
//
// A scan doesn't lock the keys, so a key may be inserted into a span at any time. A span is therefore added in two
// phases. First the span is listed as proposed, and from then on any write into its range removes it from the list.
// Then the range is scanned again, to find any key that was written before the proposal. If the span is still empty and
// still listed, it becomes confirmed.
type keyTombstoneCache struct {
	list         atomic.Pointer[keySpanList] // The spans, sorted and not overlapping. The slice is replaced, never modified.
	mu           sync.Mutex                  // Serializes replacements of list.
	lastProposal uint64                      // The last proposal number that was assigned.
}

type keySpan struct {
	tombstoneSpan
	proposal uint64 // The number of the span's proposal, or 0 once it is confirmed. Scans may skip only confirmed spans.
}

const (
	keySpansMax     = 1024 // The most spans for all databases together.
	spansPerScanMax = 8    // The most new spans that one scan proposes.
)

// firstEndingAfter returns the index of the first span that ends after key.
func (l keySpanList) firstEndingAfter(key []byte) int {
	return sort.Search(len(l), func(i int) bool { return l[i].to > string(key) })
}

type keySpanList []keySpan

func (g *keyTombstoneCache) load() keySpanList {
	if l := g.list.Load(); l != nil {
		return *l
	}
	return nil
}

// update calls f with a copy of the list, and publishes the result as the new list.
func (g *keyTombstoneCache) update(f func(l keySpanList) keySpanList) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.list.Store(new(f(slices.Clone(g.load()))))
}

// rowAdded must be called for each written Redis key that may be new. If a confirmed span of tombstones contains the
// key, rowAdded splits the span around the key. The span is removed instead if it is still unconfirmed, or if its
// halves aren't worth keeping.
func (g *keyTombstoneCache) rowAdded(key []byte) {
	l := g.load()
	if i := l.firstEndingAfter(key); i == len(l) || l[i].from > string(key) {
		return
	}
	g.update(func(l keySpanList) keySpanList {
		i := l.firstEndingAfter(key)
		if i == len(l) || l[i].from > string(key) {
			return l
		}
		old := l[i]
		l = slices.Delete(l, i, i+1)
		old.tombstones /= 2
		if old.proposal != 0 || old.tombstones < spanTombstonesMin/2 || len(key) >= spanKeyMax {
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

// evict removes the spans with the fewest tombstones until at most keySpansMax remain.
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

// addUnconfirmed inserts an unconfirmed span in place of the spans that it overlaps, and returns the proposal's number. From
// then on, a write into the span cancels the proposal.
func (g *keyTombstoneCache) addUnconfirmed(found tombstoneSpan) (number uint64) {
	g.update(func(l keySpanList) keySpanList {
		i := l.firstEndingAfter([]byte(found.from))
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

// confirmOrRemove ends a proposal. If the second scan found the span empty, the span is confirmed and merged with adjacent
// confirmed spans. Otherwise it is removed.
func (g *keyTombstoneCache) confirmOrRemove(number uint64, empty bool) {
	g.update(func(l keySpanList) keySpanList {
		i := slices.IndexFunc(l, func(k keySpan) bool { return k.proposal == number })
		if i < 0 { // A write has canceled the proposal, or another scan's proposal has replaced it.
			return l
		}
		if !empty {
			return slices.Delete(l, i, i+1)
		}
		l[i].proposal = 0
		if i+1 < len(l) && l[i+1].proposal == 0 && l[i+1].from == l[i].to {
			l[i].to = l[i+1].to
			l[i].tombstones += l[i+1].tombstones
			l = slices.Delete(l, i+1, i+2)
		}
		if i > 0 && l[i-1].proposal == 0 && l[i-1].to == l[i].from {
			l[i-1].to = l[i].to
			l[i-1].tombstones += l[i].tombstones
			l = slices.Delete(l, i, i+1)
		}
		return l.evict()
	})
}

// next returns the first confirmed span that overlaps [from, to).
func (l keySpanList) next(from, to []byte) (tombstoneSpan, bool) {
	for i := l.firstEndingAfter(from); i < len(l) && l[i].from < string(to); i++ {
		if l[i].proposal == 0 {
			return l[i].tombstoneSpan, true
		}
	}
	return tombstoneSpan{}, false
}

// cacheSpanIfStillEmpty adds a key range in which a scan found only tombstones to the cache. A key may have been written
// there since. So the range is first listed as unconfirmed, then scanned again on a new snapshot, and confirmed only if
// it is still empty.
func (s *Store) cacheSpanIfStillEmpty(found tombstoneSpan) {
	if max(len(found.from), len(found.to)) > spanKeyMax {
		return
	}
	number, empty := s.keyTombstones.addUnconfirmed(found), false
	defer func() {
		s.keyTombstones.confirmOrRemove(number, empty)
		// A read error is ignored here. It is reported when a command needs the damaged rows.
		if r := recover(); r != nil {
			if _, ok := r.(Damage); !ok {
				panic(r)
			}
		}
	}()
	for range s.scanRows([]byte(found.from), []byte(found.to)) {
		return
	}
	empty = true
}

// scanKeyRows yields the rows of the Redis keys in [lower, upper). It seeks past the key ranges that are known to hold
// only tombstones, and adds any new such ranges that it finds to the cache.
func (tx *Tx) scanKeyRows(own ownWrites, lower, upper []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(k, v []byte) bool) {
		var found []tombstoneSpan
		defer func() {
			for _, g := range found {
				tx.store.cacheSpanIfStillEmpty(g)
			}
		}()
		from, skippedBefore := bytes.Clone(lower), tx.reader.skipped
		// met is called with each live key and with the end of each scanned range. It records a span if many tombstones
		// came before that point.
		met := func(at []byte) {
			if n := tx.reader.skipped - skippedBefore; n > spanTombstonesMin && len(found) < spansPerScanMax {
				found = append(found, tombstoneSpan{string(from), string(at), n})
			}
			skippedBefore = tx.reader.skipped
		}
		known := tx.store.keyTombstones.load()
		for bytes.Compare(from, upper) < 0 {
			g, more := known.next(from, upper)
			more = more && !own.hasKeyIn(g)
			high := upper
			if more {
				high = []byte(g.from)
			}
			if bytes.Compare(from, high) < 0 {
				tx.reader.countSkipped = true
				for k, v := range tx.scan(own, from, high, false) {
					met(k)
					if !yield(k, v) {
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

// hasKeyIn reports whether the transaction has an uncommitted write of a key inside the span.
func (w ownWrites) hasKeyIn(g tombstoneSpan) bool {
	r := w.view.Seek([]byte(g.from), writeindex.Search{States: writeindex.Live})
	return r != nil && string(r.Key) < g.to
}
