package datatype

import (
	"bytes"
	"container/heap"
	"slices"
	"unsafe"

	"github.com/atolldb/atoll/datanode/store"
)

// Members is a set or sorted set as an input of Merge or Join.
type Members struct {
	of   *collection
	set  *Set  // Nil for a sorted set.
	zset *ZSet // Nil for a set.
}

// MergeInput returns the set as an input of Merge. Each member has the score 1.
func (s *Set) MergeInput() Members { return Members{of: &s.collection, set: s} }

// MergeInput returns the sorted set as an input of Merge.
func (z *ZSet) MergeInput() Members { return Members{of: &z.collection, zset: z} }

const (
	// Each source of Merge has a buffer for member names. It is refilled about mergeRefills times, but has at least mergeBytesMin, and
	// at most an equal share of mergeBytes.
	mergeBytes    = 512 << 10
	mergeBytesMin = 2 << 10
	mergeRefills  = 32
	// mergeItemsFirst is the number of members for which a cursor has room at first.
	mergeItemsFirst = 128
)

// Merge calls fn for every member of every source, until fn returns false. Members are ordered by their hash codes. If
// several sources have the same member, fn gets these occurrences consecutively, in the order of the sources. So a
// caller can compute a union without remembering earlier members.
func Merge(sources []Members, fn func(source int, member []byte, score float64) bool) {
	var q mergeQueue
	for i, s := range sources {
		if c := (&mergeCursor{of: s.of, source: i, room: s.of.mergeRoom(len(sources))}); c.next() {
			q = append(q, c)
		}
	}
	heap.Init(&q)
	for len(q) > 0 {
		c := q[0]
		if at := &c.read[c.at-1]; !fn(c.source, at.name[hashPrefixSize:], at.score) {
			return
		}
		if c.next() {
			heap.Fix(&q, 0)
		} else {
			heap.Pop(&q)
		}
	}
}

// mergeRoom returns the size of the buffer for one of several sources.
func (c *collection) mergeRoom(sources int) int {
	return max(int(min(c.row.Bytes/mergeRefills, uint64(mergeBytes/sources))), mergeBytesMin)
}

// mergeItem is a member's row name, including the hash prefix, and its score.
type mergeItem struct {
	name  []byte
	score float64
}

// mergeCursor iterates over one source. It reads members in batches, because a long-lived iterator keeps the store from
// reusing memory.
type mergeCursor struct {
	of     *collection
	source int
	room   int // for names, in bytes
	names  []byte
	read   []mergeItem
	at     int    // The index in read after the current member.
	rest   []byte // The lower bound of the unread rows.
	whole  bool   // All rows have been read.
}

func (c *mergeCursor) next() bool {
	if c.at == len(c.read) {
		if c.whole {
			return false
		}
		c.names, c.read, c.at = c.names[:0], c.read[:0], 0
		if c.of.IsLarge() {
			c.readRows()
		} else {
			c.readPacked()
		}
		if len(c.read) == 0 {
			return false
		}
	}
	c.at++
	return true
}

func (c *mergeCursor) add(name []byte, score float64) {
	if cap(c.names)-len(c.names) < len(name) { // Start a new buffer, because c.read points into the old one.
		size, freed := max(c.room, len(name)), 0
		if len(c.names) == 0 {
			freed = cap(c.names)
		}
		c.of.Tx.ChargeWorking(size - freed)
		c.names = make([]byte, 0, size)
	}
	if len(c.read) == cap(c.read) {
		more := max(len(c.read), int(min(c.of.Len(), mergeItemsFirst)), 1)
		c.of.Tx.ChargeWorking(more * int(unsafe.Sizeof(mergeItem{})))
		c.read = slices.Grow(c.read, more)
	}
	n := len(c.names)
	c.names = append(c.names, name...)
	c.read = append(c.read, mergeItem{c.names[n:len(c.names):len(c.names)], score})
}

func (c *mergeCursor) readRows() {
	c.whole = true
	size := 0
	for name, value := range c.of.memberRows(c.rest) {
		if size > 0 && size+len(name) > c.room {
			c.whole = false
			break
		}
		size += len(name)
		c.of.memberFromRowName(name) // This checks that the name has a hash prefix.
		c.add(name, c.of.scoreInRow(value))
	}
	if !c.whole {
		c.rest = append(append(c.rest[:0], c.read[len(c.read)-1].name...), 0)
	}
}

// scoreInRow returns the score in the value of a member's row. The members of a set have the score 1.
func (c *collection) scoreInRow(value []byte) float64 {
	if c.row.Type != store.TypeZSet {
		return 1
	}
	score, err := decodeScore(value)
	check(err)
	return score
}

// eachPacked calls fn for the members of a single-row set or sorted set, until fn returns false.
func (c *collection) eachPacked(fn func(member []byte, score float64) bool) {
	if c.row.Type == store.TypeZSet {
		w := walkScores(c.packed)
		for w.next() && fn(w.member, w.score) {
			continue
		}
		check(w.err)
		return
	}
	w := walkItems(c.packed)
	for w.next() && fn(w.data, 1) {
		continue
	}
	check(w.err)
}

func (c *mergeCursor) readPacked() {
	c.whole = true
	c.room = len(c.of.packed) + hashPrefixSize*int(c.of.Len())
	c.of.eachPacked(func(member []byte, score float64) bool {
		c.add(c.of.rowName(member), score)
		return true
	})
	slices.SortFunc(c.read, func(a, b mergeItem) int { return bytes.Compare(a.name, b.name) })
}

// mergeQueue is a heap of cursors by their present member.
type mergeQueue []*mergeCursor

func (q mergeQueue) Len() int { return len(q) }

func (q mergeQueue) Less(i, j int) bool {
	order := bytes.Compare(q[i].read[q[i].at-1].name, q[j].read[q[j].at-1].name)
	return order < 0 || order == 0 && q[i].source < q[j].source
}

func (q mergeQueue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }

// Push is heap.Interface.
func (q *mergeQueue) Push(c any) { *q = append(*q, c.(*mergeCursor)) }

// Pop is heap.Interface.
func (q *mergeQueue) Pop() any {
	last := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return last
}
