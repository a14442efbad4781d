package vector

import (
	"math/bits"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/table"
)

// Filter says which documents a query may return. The zero value allows all. Both lists are ascending.
type Filter struct {
	Restricted bool // Only the documents in Only are allowed.
	Only       []uint64
	Except     []uint64
	Documents  int // The number of all documents, or 0 if it is unknown. It only affects the speed.
	// Mask may have a copy of the vectors outside Except. Its Hides is ignored.
	Mask table.Mask
}

// LeavesFew reports whether Except leaves so few documents that it is faster to look them up than to search the partitions.
func (f Filter) LeavesFew() bool {
	const lookupsMax, codesPerLookup = 1024, 16
	return f.Documents > 0 && f.Documents-len(f.Except) <= min(lookupsMax, len(f.Except)/codesPerLookup)
}

// matcher applies a Filter to documents in any order.
type matcher struct {
	restricted   bool
	only, except docSet
}

func (f Filter) matcher(m *search.Meter) matcher {
	except := docSet{docs: f.Except}
	if !f.Restricted && 2*len(f.Except) < f.Documents { // Otherwise, few tests would end at the Bloom filter.
		except = newDocSet(m, f.Except)
	}
	return matcher{f.Restricted, newDocSet(m, f.Only), except}
}

func (m *matcher) allows(doc uint64) bool {
	return (!m.restricted || m.only.has(doc)) && (len(m.except.docs) == 0 || !m.except.has(doc))
}

// docSet is an ascending list with a Bloom filter of one hash function. A binary search costs several times as much as a code's estimate.
type docSet struct {
	docs  []uint64
	bloom []uint16 // As many as docs, or none.
}

func newDocSet(m *search.Meter, docs []uint64) docSet {
	m.ChargeWorking(2 * len(docs))
	s := docSet{docs, make([]uint16, len(docs))}
	for chunk := range slices.Chunk(docs, 64) {
		m.Spend(1)
		for _, doc := range chunk {
			word, bit := s.position(doc)
			s.bloom[word] |= bit
		}
	}
	return s
}

func (s *docSet) position(doc uint64) (word uint64, bit uint16) {
	word, rest := bits.Mul64(doc*0x9e3779b97f4a7c15, uint64(len(s.bloom)))
	return word, 1 << (rest >> 60)
}

func (s *docSet) has(doc uint64) bool {
	if word, bit := s.position(doc); len(s.bloom) > 0 && s.bloom[word]&bit == 0 {
		return false
	}
	_, found := slices.BinarySearch(s.docs, doc)
	return found
}
