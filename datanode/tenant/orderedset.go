package tenant

import (
	"iter"
	"slices"
	"sort"
)

// chunkItems is the maximum number of items in a chunk, which makes 4 KiB of pointers.
const chunkItems = 512

// index is a persistent (copy-on-write) ordered set of pointers, stored as a slice of sorted chunks. It needs eight
// bytes per item, where a persistent radix tree needs hundreds. The zero value is empty.
//
// Its larger operations are functions, because every package that mentions View compiles the methods again.
type index[T any] struct {
	chunks [][]*T // Chunks are never empty, and never modified once they are part of an index.
	len    int
}

// sharesStorage reports whether x and y share their storage, which means that no update lies between them.
func (x index[T]) sharesStorage(y index[T]) bool {
	return x.len == y.len && (x.len == 0 || &x.chunks[0] == &y.chunks[0])
}

// find returns the item for which probe returns 0, or nil. probe compares an item with the search key, and is negative
// if the item sorts first.
func (x index[T]) find(probe func(*T) int) *T {
	c, i, ok := x.seek(probe)
	if !ok {
		return nil
	}
	return x.chunks[c][i]
}

// seek returns the position of the first item at or after the search key, and whether that item matches. chunk is
// len(x.chunks) if there is no such item.
func (x index[T]) seek(probe func(*T) int) (chunk, item int, found bool) {
	chunk = sort.Search(len(x.chunks), func(i int) bool {
		c := x.chunks[i]
		return probe(c[len(c)-1]) >= 0
	})
	if chunk == len(x.chunks) {
		return chunk, 0, false
	}
	c := x.chunks[chunk]
	item = sort.Search(len(c), func(i int) bool { return probe(c[i]) >= 0 })
	return chunk, item, probe(c[item]) == 0
}

// from yields the items at or after the search key, in order.
func (x index[T]) from(probe func(*T) int) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		chunk, item, _ := x.seek(probe)
		for ; chunk < len(x.chunks); chunk++ {
			for _, v := range x.chunks[chunk][item:] {
				if !yield(v) {
					return
				}
			}
			item = 0
		}
	}
}

// all yields every item in order.
func (x index[T]) all() iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for _, c := range x.chunks {
			for _, v := range c {
				if !yield(v) {
					return
				}
			}
		}
	}
}

// withChanges returns a new index without the removed items, and with the changed items inserted or replaced. It only copies
// the list of chunks and the affected chunks. If changed has equal items, the last one wins.
func withChanges[T any](x index[T], changed, removed []*T, compare func(a, b *T) int) index[T] {
	if len(changed)+len(removed) == 0 {
		return x
	}
	put, drop := sorted(changed, compare), sorted(removed, compare)
	if len(x.chunks) == 0 {
		x.chunks = [][]*T{nil}
	}
	out := index[T]{chunks: make([][]*T, 0, len(x.chunks)+1)}
	for i, c := range x.chunks {
		p, d := len(put), len(drop) // The last chunk also takes the items that sort after it.
		if i < len(x.chunks)-1 {
			p, d = upTo(put, c[len(c)-1], compare), upTo(drop, c[len(c)-1], compare)
		}
		if p+d > 0 {
			c = mergeChunk(c, put[:p], drop[:d], compare)
			put, drop = put[p:], drop[d:]
		}
		appendChunk(&out, c)
	}
	return out
}

// sorted returns a sorted copy of items that keeps only the last of equal items.
func sorted[T any](items []*T, compare func(a, b *T) int) []*T {
	list := slices.Clone(items)
	slices.SortStableFunc(list, compare)
	n := 0
	for i, v := range list {
		if i+1 < len(list) && compare(v, list[i+1]) == 0 {
			continue
		}
		list[n] = v
		n++
	}
	return list[:n]
}

// upTo returns the number of sorted items that are less than or equal to last.
func upTo[T any](items []*T, last *T, compare func(a, b *T) int) int {
	if len(items) == 0 || compare(items[0], last) > 0 {
		return 0
	}
	return sort.Search(len(items), func(i int) bool { return compare(items[i], last) > 0 })
}

// mergeChunk returns a new chunk with the items of put, and the items of c that are in neither put nor drop. All three
// must be sorted.
func mergeChunk[T any](c, put, drop []*T, compare func(a, b *T) int) []*T {
	out := make([]*T, 0, len(c)+len(put))
	for _, v := range c {
		for len(put) > 0 && compare(put[0], v) < 0 {
			out, put = append(out, put[0]), put[1:]
		}
		for len(drop) > 0 && compare(drop[0], v) < 0 {
			drop = drop[1:]
		}
		switch {
		case len(put) > 0 && compare(put[0], v) == 0: // The new item replaces v.
		case len(drop) > 0 && compare(drop[0], v) == 0:
		default:
			out = append(out, v)
		}
	}
	return append(out, put...)
}

// appendChunk adds a chunk at the end, and splits it if it is too long.
func appendChunk[T any](x *index[T], c []*T) {
	x.len += len(c)
	last := len(x.chunks) - 1
	switch {
	case len(c) == 0:
		return
	case last >= 0 && len(x.chunks[last])+len(c) <= chunkItems/2: // Merge chunks that removals have made small.
		x.chunks[last] = slices.Concat(x.chunks[last], c)
		return
	case len(c) <= chunkItems:
		x.chunks = append(x.chunks, slices.Clip(c))
		return
	}
	for part := range slices.Chunk(c, chunkItems/2) {
		x.chunks = append(x.chunks, slices.Clone(part))
	}
}

// differences yields the items that are in only one of x and y, by identity. It skips the chunks that they share.
func differences[T any](x, y index[T], compare func(a, b *T) int) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		if x.sharesStorage(y) {
			return
		}
		left, right := cursor[T]{chunks: x.chunks}, cursor[T]{chunks: y.chunks}
		for {
			a, b := left.peek(), right.peek()
			switch {
			case a == nil && b == nil:
				return
			case a == b && &left.items[0] == &right.items[0] && len(left.items) == len(right.items):
				left.items = nil
				right.items = nil
			case a == b:
				left.take()
				right.take()
			case b == nil || a != nil && compare(a, b) <= 0:
				if !yield(left.take()) {
					return
				}
			default:
				if !yield(right.take()) {
					return
				}
			}
		}
	}
}

// cursor is a position in an index.
type cursor[T any] struct {
	items  []*T   // The rest of the current chunk.
	chunks [][]*T // The following chunks.
}

// peek returns the next item, or nil at the end.
func (c *cursor[T]) peek() *T {
	if len(c.items) == 0 {
		if len(c.chunks) == 0 {
			return nil
		}
		c.items = c.chunks[0]
		c.chunks = c.chunks[1:]
	}
	return c.items[0]
}

// take returns the item that peek has returned, and advances.
func (c *cursor[T]) take() *T {
	item := c.items[0]
	c.items = c.items[1:]
	return item
}
