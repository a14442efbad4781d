// Package docset combines sets of documents, which are ascending slices of their numbers. Sets are never modified, so a result may
// be one of the arguments.
package docset

import (
	"iter"
	"math"
	"math/bits"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
)

const (
	docsPerStep = 16   // The documents that a loop passes in one step of a search.Meter.
	chunkDocs   = 2048 // The documents that are sorted between two calls of the Meter.
)

// Pace counts iteration i of a loop that takes a few nanoseconds for each document.
func Pace(m *search.Meter, i int) {
	if i%(4*docsPerStep) == 0 {
		m.Spend(4)
	}
}

// Seek returns the first position, at or after from, of a document that isn't below doc. It gallops, so its time is logarithmic in
// the distance.
func Seek(docs []uint64, from int, doc uint64) int {
	for end := min(from+8, len(docs)); from < end; from++ {
		if docs[from] >= doc {
			return from
		}
	}
	step := 16
	for ; from+step < len(docs) && docs[from+step] < doc; step *= 2 {
		from += step
	}
	i, _ := slices.BinarySearch(docs[from:min(from+step, len(docs))], doc)
	return from + i
}

// Common yields the positions in a and in b of each document that is in both.
func Common(m *search.Meter, a, b []uint64) iter.Seq2[int, int] {
	return func(yield func(int, int) bool) {
		for i, j, n := 0, 0, 0; i < len(a) && j < len(b); n++ {
			switch Pace(m, n); {
			case a[i] < b[j]:
				i = Seek(a, i+1, b[j])
			case a[i] > b[j]:
				j = Seek(b, j+1, a[i])
			case !yield(i, j):
				return
			default:
				i, j = i+1, j+1
			}
		}
	}
}

// Intersect returns the documents that are in both sets.
func Intersect(m *search.Meter, a, b []uint64) (docs []uint64) {
	if len(a) > 0 && len(a) == len(b) && &a[0] == &b[0] {
		return a
	}
	for i := range Common(m, a, b) {
		docs = append(search.Grow(m, docs, 1), a[i])
	}
	return docs
}

// Subtract returns the documents of a that aren't in b.
func Subtract(m *search.Meter, a, b []uint64) (docs []uint64) {
	from := 0
	for i := range Common(m, a, b) {
		if from == 0 {
			docs = allocate(m, len(a))
		}
		docs, from = append(docs, a[from:i]...), i+1
	}
	if from == 0 {
		return a
	}
	return append(docs, a[from:]...)
}

// Union returns the documents that are in any of the sets.
func Union(m *search.Meter, sets ...[]uint64) []uint64 {
	var longest []uint64
	low, high, total := uint64(math.MaxUint64), uint64(0), 0
	for _, s := range sets {
		if len(s) > 0 {
			low, high, total = min(low, s[0]), max(high, s[len(s)-1]), total+len(s)
		}
		if len(s) > len(longest) {
			longest = s
		}
	}
	switch {
	case total == len(longest):
		return longest
	case (high-low)/64 < uint64(total):
		return unionByBitmap(m, sets, low, high)
	}
	return merge(m, Union(m, sets[:len(sets)/2]...), Union(m, sets[len(sets)/2:]...))
}

func unionByBitmap(m *search.Meter, sets [][]uint64, low, high uint64) []uint64 {
	words := int((high-low)/64 + 1)
	bitmap, count := allocate(m, words)[:words], 0
	for _, s := range sets {
		for i, doc := range s {
			Pace(m, i)
			bitmap[(doc-low)/64] |= 1 << ((doc - low) % 64)
		}
	}
	for _, word := range bitmap {
		count += bits.OnesCount64(word)
	}
	docs := allocate(m, count)
	for i, word := range bitmap {
		for ; word != 0; word &= word - 1 {
			Pace(m, len(docs))
			docs = append(docs, low+uint64(64*i+bits.TrailingZeros64(word)))
		}
	}
	return docs
}

func merge(m *search.Meter, a, b []uint64) []uint64 {
	docs, i, j := allocate(m, len(a)+len(b)), 0, 0
	for i < len(a) && j < len(b) {
		Pace(m, len(docs))
		x, y := a[i], b[j]
		docs = append(docs, min(x, y))
		if x <= y {
			i++
		}
		if y <= x {
			j++
		}
	}
	return append(append(docs, a[i:]...), b[j:]...)
}

// Of returns the set of the documents in list, which it may overwrite.
func Of(m *search.Meter, list []uint64) []uint64 {
	if len(list) == 0 {
		return nil
	}
	if low, high := slices.Min(list), slices.Max(list); (high-low)/64 < uint64(len(list)) {
		return unionByBitmap(m, [][]uint64{list}, low, high)
	}
	var sets [][]uint64
	for chunk := range slices.Chunk(list, chunkDocs) {
		m.Spend(len(chunk) / 2)
		slices.Sort(chunk)
		sets = append(sets, slices.Compact(chunk))
	}
	return Union(m, sets...)
}

func allocate(m *search.Meter, n int) []uint64 {
	m.ChargeWorking(8 * n)
	return make([]uint64, 0, n)
}
