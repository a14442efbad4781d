package match

import (
	"cmp"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search"
)

// SortKey is the value by which a document is sorted.
type SortKey struct {
	Present, Numeric bool
	Number           float64
	Text             string
}

type ranked struct {
	SortKey
	distance float64 // Decides between equal scores in a KNN query.
	doc      uint64
}

// ranking keeps the first documents in the order of their keys. Documents without a key come last in both directions.
type ranking struct {
	meter     *search.Meter
	size      int      // At least 1.
	direction int      // 1 for ascending, and -1 for descending.
	heap      []ranked // Once it is full, the last document in the order is at its root.
	textBytes int      // The size of the keys' texts, minus what has been charged for them.
}

func (r *ranking) before(a, b *ranked) bool {
	switch {
	case a.Present != b.Present:
		return a.Present
	case a.Number != b.Number:
		return cmp.Compare(a.Number, b.Number)*r.direction < 0
	}
	return cmp.Or(strings.Compare(a.Text, b.Text), cmp.Compare(a.distance, b.distance), cmp.Compare(a.doc, b.doc))*r.direction < 0
}

// excludes is a quick test that rejects most of the numbers that offer would reject.
func (r *ranking) excludes(x float64) bool {
	return len(r.heap) == r.size && r.heap[0].Present && (x-r.heap[0].Number)*float64(r.direction) > 0
}

func (r *ranking) offer(x ranked) {
	switch {
	case len(r.heap) < r.size:
		if r.heap = append(search.Grow(r.meter, r.heap, r.size-len(r.heap)), x); len(r.heap) == r.size {
			r.heapify()
		}
	case r.before(&x, &r.heap[0]):
		r.textBytes -= len(r.heap[0].Text)
		r.heap[0] = x
		r.siftDown(r.heap, 0)
	default:
		return
	}
	if r.textBytes += len(x.Text); r.textBytes > 0 {
		r.meter.ChargeWorking(r.textBytes)
		r.textBytes = 0
	}
}

func (r *ranking) heapify() {
	for i := len(r.heap)/2 - 1; i >= 0; i-- {
		r.siftDown(r.heap, i)
	}
}

func (r *ranking) siftDown(heap []ranked, i int) {
	r.meter.Spend(1 + len(heap[i].Text)/256)
	for child := 2*i + 1; child < len(heap); i, child = child, 2*child+1 {
		if child+1 < len(heap) && r.before(&heap[child], &heap[child+1]) {
			child++
		}
		if !r.before(&heap[i], &heap[child]) {
			return
		}
		heap[i], heap[child] = heap[child], heap[i]
	}
}

// sorted returns the documents in order. At least size documents must have been offered.
func (r *ranking) sorted() []ranked {
	for end := len(r.heap) - 1; end > 0; end-- {
		r.heap[0], r.heap[end] = r.heap[end], r.heap[0]
		r.siftDown(r.heap[:end], 0)
	}
	return r.heap
}
