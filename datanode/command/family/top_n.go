package family

import (
	"container/heap"
	"slices"
)

// topN retains the n smallest of the items that are added, or all items if n is 0. With a limit, list is a heap with
// the largest item first until sort is called.
type topN[T any] struct {
	list    []T
	n       int64 // Zero means no limit.
	compare func(a, b T) int
}

// topNPreallocMax is the largest capacity that preallocate reserves. Beyond it, the list grows on demand.
const topNPreallocMax = 1 << 24

// preallocate reserves capacity for the given number of items. A list that grew to millions of items would be copied
// repeatedly. Go can't preempt such a copy, so it would prolong the garbage collector's pauses for all clients.
func (b *topN[T]) preallocate(shown int64) {
	if b.n > 0 {
		shown = min(shown, b.n)
	}
	b.list = make([]T, 0, min(shown, topNPreallocMax))
}

// accepts reports whether x is among the n smallest items so far.
func (b *topN[T]) accepts(x T) bool { return !b.full() || b.compare(x, b.list[0]) < 0 }

func (b *topN[T]) full() bool { return b.n > 0 && int64(len(b.list)) == b.n }

// add inserts x, for which accepts must be true. If the list is full, x replaces the largest item.
func (b *topN[T]) add(x T) {
	switch {
	case b.full():
		b.list[0] = x
		heap.Fix(b, 0)
	case b.n > 0:
		heap.Push(b, x)
	default:
		b.list = append(b.list, x)
	}
}

// sort sorts the retained items. No item may be added afterwards.
func (b *topN[T]) sort() { slices.SortFunc(b.list, b.compare) }

// These methods implement heap.Interface for a max-heap.

func (b *topN[T]) Len() int           { return len(b.list) }
func (b *topN[T]) Less(i, j int) bool { return b.compare(b.list[i], b.list[j]) > 0 }
func (b *topN[T]) Swap(i, j int)      { b.list[i], b.list[j] = b.list[j], b.list[i] }
func (b *topN[T]) Push(x any)         { b.list = append(b.list, x.(T)) }
func (b *topN[T]) Pop() any           { panic("family: topN.Pop is not used") }
