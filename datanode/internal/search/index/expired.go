package index

import (
	"iter"
	"maps"
	"math"
	"slices"
	"sort"
	"strings"
	"unsafe"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/docset"
)

// stringBytes is the approximate memory of a string in a slice or a map, without its text.
const stringBytes = 32

// expired is what has expired, but is still in an index. That includes the deleted keys whose updates are pending. It may be shared
// between queries, and is never modified. reader_expired.go explains how it is found.
type expired struct {
	expiredSets
	partial bool // Only some documents were checked.

	// The other fields serve a cached set.
	now       int64         // The time for which it is exact, in Unix milliseconds.
	keys      []*expiredKey // Sorted by key.
	validity  validity      // Of all keys together.
	unsettled []string      // Keys that were pending or uncommitted, which the next query must examine again.
	otherKeys int           // The due keys outside the index that were passed.
	keyBytes  int
	bytesMax  int
	memo      *memo // May be nil.
}

// expiredSets has some expired keys in the form that queries need.
type expiredSets struct {
	docs   []uint64
	stats  Stats            // The share of these documents in the totals.
	fields map[int][]uint64 // For each field, the documents in which only that hash field has expired.
}

// expiredKey is a key that has expired, or has expired fields.
type expiredKey struct {
	key    string
	doc    uint64
	stats  Stats
	gone   bool     // The key is no document any more.
	fields []uint16 // Otherwise, the fields that it lacks. It is harmless that it may never have had some.
	validity
}

// validity is the times [from, until) at which a finding holds without a write, in Unix milliseconds.
type validity struct{ from, until int64 }

func (v validity) includes(ms int64) bool { return v.from <= ms && ms < v.until }

// bytes includes the key's share of the expiredSets.
func (k *expiredKey) bytes() int { return int(unsafe.Sizeof(*k)) + 32 + len(k.key) + 12*len(k.fields) }

func (e *expired) isCacheable() bool { return e.keyBytes < e.bytesMax }

func (e *expired) bytes() int {
	total := e.keyBytes
	for _, key := range e.unsettled {
		total += stringBytes + len(key)
	}
	if e.memo != nil {
		total += int(e.memo.bytes.Load())
	}
	return total
}

// changesMax returns the number of changed keys above which it is faster to find the set again than to patch it.
func (e *expired) changesMax() int { return len(e.keys)/2 + e.otherKeys/(2*rowsPerSeek) }

// outdatedKeys yields the keys that may have another state at a time. The expiry index has only a key's first expiry.
func (e *expired) outdatedKeys(m *search.Meter, ms int64) iter.Seq[string] {
	return func(yield func(string) bool) {
		if e.validity.includes(ms) {
			return
		}
		for i, k := range e.keys {
			docset.Pace(m, i)
			if !k.includes(ms) && !yield(k.key) {
				return
			}
		}
	}
}

func (s *expiredSets) isEmpty() bool { return len(s.docs) == 0 && len(s.fields) == 0 }

// hides reports whether a document's rows for a field don't count.
func (s *expiredSets) hides(doc uint64, field int) bool {
	return contains(s.docs, doc) || contains(s.fields[field], doc)
}

// add appends a key, which may be nil. It doesn't sort the sets.
func (s *expiredSets) add(m *search.Meter, k *expiredKey) {
	if k == nil {
		return
	}
	if k.gone {
		s.docs = append(search.Grow(m, s.docs, 1), k.doc)
		s.stats.add(k.stats, 1)
	}
	for _, field := range k.fields {
		if s.fields == nil {
			s.fields = map[int][]uint64{}
		}
		s.fields[int(field)] = append(search.Grow(m, s.fields[int(field)], 1), k.doc)
	}
}

// expiredPatch changes a shallow copy of a set, without modifying what that shares with the original.
type expiredPatch struct {
	meter          *search.Meter
	set            *expired
	removed, added expiredSets
	removedAt      []int // Positions in set.keys.
	addedKeys      []*expiredKey
}

// replace sets the state of a key, which is nil if nothing has expired. It may be called once for each key.
func (p *expiredPatch) replace(key []byte, state *expiredKey) {
	e := p.set
	at := sort.Search(len(e.keys), func(i int) bool { return e.keys[i].key >= string(key) })
	if at < len(e.keys) && e.keys[at].key == string(key) {
		p.removed.add(p.meter, e.keys[at])
		p.removedAt = append(search.Grow(p.meter, p.removedAt, 1), at)
		e.keyBytes -= e.keys[at].bytes()
	}
	if state == nil {
		return
	}
	p.added.add(p.meter, state)
	size := state.bytes() + len(key)
	e.keyBytes += size
	if !e.isCacheable() {
		e.bytesMax = 0 // The list of keys stays incomplete, even if later removals make room.
		return
	}
	p.meter.ChargeWorking(size)
	state.key = string(key)
	p.addedKeys = append(p.addedKeys, state)
}

func (p *expiredPatch) finish() {
	e, m := p.set, p.meter
	e.stats.add(p.removed.stats, -1)
	e.stats.add(p.added.stats, 1)
	e.docs = docset.Subtract(m, e.docs, docset.Of(m, p.removed.docs))
	e.docs = docset.Union(m, e.docs, docset.Of(m, p.added.docs))
	if len(p.removed.fields)+len(p.added.fields) > 0 {
		e.fields = p.patchedFields()
	}
	if e.isCacheable() && len(p.removedAt)+len(p.addedKeys) > 0 {
		e.keys = p.patchedKeys()
		e.validity = validity{0, math.MaxInt64}
		for _, k := range e.keys {
			e.validity = validity{max(e.validity.from, k.from), min(e.validity.until, k.until)}
		}
	}
}

func (p *expiredPatch) patchedFields() map[int][]uint64 {
	fields := map[int][]uint64{}
	maps.Copy(fields, p.set.fields)
	for field, docs := range p.removed.fields {
		fields[field] = docset.Subtract(p.meter, fields[field], docset.Of(p.meter, docs))
		if len(fields[field]) == 0 {
			delete(fields, field)
		}
	}
	for field, docs := range p.added.fields {
		fields[field] = docset.Union(p.meter, fields[field], docset.Of(p.meter, docs))
	}
	return fields
}

func (p *expiredPatch) patchedKeys() []*expiredKey {
	comparisons := 0
	byKey := func(a, b *expiredKey) int {
		comparisons++
		docset.Pace(p.meter, comparisons)
		return strings.Compare(a.key, b.key)
	}
	slices.SortFunc(p.addedKeys, byKey)
	slices.Sort(p.removedAt)
	added, removedAt := p.addedKeys, p.removedAt
	keys := search.Grow(p.meter, []*expiredKey(nil), len(p.set.keys)+len(added)-len(removedAt))
	for i, k := range p.set.keys {
		docset.Pace(p.meter, i)
		if len(removedAt) > 0 && removedAt[0] == i {
			removedAt = removedAt[1:]
			continue
		}
		for len(added) > 0 && added[0].key < k.key {
			keys = append(keys, added[0])
			added = added[1:]
		}
		keys = append(keys, k)
	}
	return append(keys, added...)
}
