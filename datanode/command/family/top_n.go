package family

import (
	"container/heap"
	"slices"
)

// topN keeps the first n by an order of all that it is shown, or all. Until it is sorted, the last of them is in front.
type topN[T any] struct {
	list    []T
	n       int64 // 0: all
	compare func(a, b T) int
}

// topNPreallocMax is for how many a list has room from the start. Beyond it grows.
const topNPreallocMax = 1 << 24

// preallocate makes room for what b will be shown. A list that grew to a million would be copied again and again, each time as a whole. Meanwhile
// Go can't stop that goroutine for its garbage collector, and everybody waits.
func (b *topN[T]) preallocate(shown int64) {
	if b.n > 0 {
		shown = min(shown, b.n)
	}
	b.list = make([]T, 0, min(shown, topNPreallocMax))
}

// accepts reports whether x belongs to the first n of what has been shown.
func (b *topN[T]) accepts(x T) bool { return !b.full() || b.compare(x, b.list[0]) < 0 }

func (b *topN[T]) full() bool { return b.n > 0 && int64(len(b.list)) == b.n }

// add keeps x, which is wanted, in the place of the last one if there are n.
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

// sort puts what is kept in order. Nothing is added after it.
func (b *topN[T]) sort() { slices.SortFunc(b.list, b.compare) }

// The methods of a heap, whose first element is the last of the order.

func (b *topN[T]) Len() int           { return len(b.list) }
func (b *topN[T]) Less(i, j int) bool { return b.compare(b.list[i], b.list[j]) > 0 }
func (b *topN[T]) Swap(i, j int)      { b.list[i], b.list[j] = b.list[j], b.list[i] }
func (b *topN[T]) Push(x any)         { b.list = append(b.list, x.(T)) }
func (b *topN[T]) Pop() any           { panic("family: nothing is popped from best") }
