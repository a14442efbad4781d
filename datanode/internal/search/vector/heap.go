package vector

// item is a document or a partition with a sort key.
type item struct {
	key    float64
	number uint64
	depth  float64 // Of a candidate: scan.depth after its partition.
}

func (a item) less(b item) bool { return a.key < b.key || a.key == b.key && a.number < b.number }

// reversed returns an item that sorts in the opposite order. It is its own inverse.
func (a item) reversed() item { return item{key: -a.key, number: ^a.number} }

// heap is a binary min-heap once build has been called. Unlike container/heap, it makes no indirect calls or allocations.
type heap []item

func (h heap) build() {
	for i := len(h)/2 - 1; i >= 0; i-- {
		h.siftDown(i)
	}
}

func (h *heap) pop() item {
	top, last := (*h)[0], len(*h)-1
	(*h)[0] = (*h)[last]
	*h = (*h)[:last]
	h.siftDown(0)
	return top
}

func (h heap) siftDown(i int) {
	for child := 2*i + 1; child < len(h); i, child = child, 2*child+1 {
		if child+1 < len(h) && h[child+1].less(h[child]) {
			child++
		}
		if !h[child].less(h[i]) {
			return
		}
		h[i], h[child] = h[child], h[i]
	}
}
