package writebuffer

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/atolldb/atoll/datanode/store/prefetch"
)

// sortedIndex orders a buffer's rows by key, lazily. It partitions the key space into a sorted list of leaves. Within a
// leaf, rows stay in insertion order until a scan reaches the leaf and sorts it.
type sortedIndex struct {
	lowerBounds [][]byte // The inclusive lower bound of each leaf's keys. The first leaf's bound is empty.
	heads       []head   // The first 24 bytes of each lower bound, for fast comparisons.
	leaves      []*leaf
	last        int    // The index of the leaf that received the last row.
	sequential  bool   // Whether the last two rows went to the same leaf.
	keyArena    []byte // Memory for the copies of lower bounds and leaf prefixes.
	key         func(row uint32) []byte
	memory      *Memory
}

const leafRows = 512

type leaf struct {
	prefix []byte // A prefix that all keys in the leaf share.
	rows   []sortKey
	sorted int  // The number of leading elements of rows that are in key order.
	tight  bool // The prefix is known to be nearly the longest that the keys share.
}

// sortKey represents a row by the 16 bytes of its key that follow the leaf's prefix, so that most comparisons don't
// have to load the key. Eight bytes wouldn't be enough for hash fields and other members, whose keys have an 8-byte
// version in the middle.
type sortKey struct {
	word, next uint64
	row        uint32
}

func sortKeyOf(b []byte, row uint32) sortKey {
	return sortKey{word(b), word(b[min(8, len(b)):]), row}
}

func word(b []byte) uint64 {
	if len(b) >= 8 {
		return binary.BigEndian.Uint64(b)
	}
	var w [8]byte
	copy(w[:], b)
	return binary.BigEndian.Uint64(w[:])
}

// head is the first 24 bytes of a key as big-endian integers, padded with zeros. Two keys with different heads sort in
// the order of their heads.
type head struct{ a, b, c uint64 }

func headOf(key []byte) head {
	return head{word(key), word(key[min(8, len(key)):]), word(key[min(16, len(key)):])}
}

// find returns the index of the leaf that a key belongs to.
func (o *sortedIndex) find(key []byte) (leaf int) {
	var found [1]int
	o.findAll([][]byte{key}, []head{headOf(key)}, found[:])
	return found[0]
}

// findAll stores the index of each key's leaf in found, which must be zero. heads are the heads of the keys. The binary
// searches are branch-free, because the CPU would mispredict half of the comparisons, and they advance together, so that
// their cache misses overlap.
func (o *sortedIndex) findAll(keys [][]byte, heads []head, found []int) {
	for n := len(o.heads); n > 1; n -= n / 2 {
		for k := range heads {
			mid := found[k] + n/2
			h, low := &heads[k], &o.heads[mid]
			c, below := bits.Sub64(h.c, low.c, 0)
			b, below := bits.Sub64(h.b, low.b, below)
			a, below := bits.Sub64(h.a, low.a, below)
			if a|b|c == 0 && bytes.Compare(keys[k], o.lowerBounds[mid]) < 0 {
				below = 1
			}
			found[k] += n / 2 & int(below-1)
		}
	}
}

// belongsToLeaf reports whether a key belongs to a leaf.
func (o *sortedIndex) belongsToLeaf(leaf int, key []byte) bool {
	return bytes.Compare(o.lowerBounds[leaf], key) <= 0 && (leaf+1 == len(o.lowerBounds) || bytes.Compare(key, o.lowerBounds[leaf+1]) < 0)
}

// copyKeyIfShort copies a short key into keyArena, and returns a long key as it is. Inserts compare keys with leaf prefixes
// and lower bounds, so these are packed together for locality. In their original records, each would be on a different
// memory page.
func (o *sortedIndex) copyKeyIfShort(key []byte) []byte {
	const short, block = 128, 16 << 10
	if len(key) > short {
		return key
	}
	if cap(o.keyArena)-len(o.keyArena) < len(key) {
		o.keyArena = make([]byte, 0, block)
	}
	at := len(o.keyArena)
	o.keyArena = append(o.keyArena, key...)
	return slices.Clip(o.keyArena[at:])
}

// addAll inserts up to addAtOnce new rows, which have consecutive row numbers starting at first. The keys must not be
// modified afterwards. A leaf and the end of its rows are seldom in the CPU cache, so addAll prefetches them for all
// keys before it inserts any.
func (o *sortedIndex) addAll(keys [][]byte, first uint32) {
	if len(keys) == 0 {
		return
	}
	if len(o.leaves) == 0 {
		o.lowerBounds, o.heads, o.leaves = [][]byte{nil}, []head{{}}, []*leaf{o.memory.newLeaf(nil)}
	}
	for o.sequential && o.belongsToLeaf(o.last, keys[0]) { // Appends to a list or a stream go to the same leaf, and can skip the search.
		o.add(o.last, keys[0], first)
		if keys, first = keys[1:], first+1; len(keys) == 0 {
			return
		}
	}
	var heads [addAtOnce]head
	var found [addAtOnce]int
	for k, key := range keys {
		heads[k] = headOf(key)
	}
	o.findAll(keys, heads[:len(keys)], found[:])
	for _, i := range found[:len(keys)] {
		prefetch.Line(o.leaves[i])
	}
	for _, i := range found[:len(keys)] {
		l := o.leaves[i]
		prefetch.Slice(l.rows[len(l.rows) : len(l.rows)+1])
		prefetch.Slice(l.prefix[:min(len(l.prefix), 1)])
	}
	leaves := len(o.leaves)
	for k, key := range keys {
		i := found[k]
		if len(o.leaves) != leaves && !o.belongsToLeaf(i, key) { // A split has shifted the leaves.
			i = o.find(key)
		}
		o.last, o.sequential = i, i == o.last
		o.add(i, key, first+uint32(k))
	}
}

// add appends a row to leaf i, and splits the leaf if it becomes full.
func (o *sortedIndex) add(i int, key []byte, row uint32) {
	l := o.leaves[i]
	if len(l.rows) == 0 {
		l.prefix = key
	} else if !bytes.HasPrefix(key, l.prefix) {
		o.setPrefix(l, commonPrefix(l.prefix, key))
		l.tight = false
	}
	p := sortKeyOf(key[len(l.prefix):], row)
	if n := len(l.rows); l.sorted == n && (n == 0 || o.less(l.rows[n-1], p)) {
		l.sorted++
	}
	if l.rows = append(l.rows, p); len(l.rows) == leafRows {
		o.split(i)
	}
}

// commonPrefix returns the longest common prefix of a and b.
func commonPrefix(a, b []byte) []byte {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return a[:i]
		}
	}
	return a[:n]
}

// setPrefix changes a leaf's prefix, and recomputes the sort keys of its rows.
func (o *sortedIndex) setPrefix(l *leaf, prefix []byte) {
	l.prefix = o.copyKeyIfShort(prefix)
	for i := range l.rows {
		l.rows[i] = sortKeyOf(o.key(l.rows[i].row)[len(prefix):], l.rows[i].row)
	}
}

// wordMin is the number of bytes by which a leaf's prefix must grow to justify recomputing its sort keys.
const wordMin = 4

// samples is the number of rows that split sorts to estimate the median of a leaf.
const samples = 15

// split divides the full leaf i near its median, without sorting it. If the leaf is already sorted, as with sequential
// inserts, only its last row moves to the new leaf.
func (o *sortedIndex) split(i int) {
	l := o.leaves[i]
	low := l.rows[len(l.rows)-1]
	if l.sorted < len(l.rows) {
		var some [samples]sortKey
		for k := range some {
			some[k] = l.rows[k*(leafRows-1)/(samples-1)]
		}
		slices.SortFunc(some[:], o.compare)
		low = some[samples/2]
	}
	right := o.memory.newLeaf(l.prefix)
	rows, sorted := l.rows, l.sorted
	l.rows, l.sorted = rows[:0], 0
	for k, p := range rows {
		to := right
		if o.less(p, low) {
			to = l
		}
		if to.rows = append(to.rows, p); k < sorted {
			to.sorted++
		}
	}
	o.lowerBounds = slices.Insert(o.lowerBounds, i+1, o.copyKeyIfShort(o.key(low.row)))
	o.heads = slices.Insert(o.heads, i+1, headOf(o.lowerBounds[i+1]))
	o.leaves = slices.Insert(o.leaves, i+1, right)
	o.extendPrefix(i)
	o.extendPrefix(i + 1)
}

// extendPrefix lengthens the prefix of leaf i if it can gain at least wordMin bytes. For an inner leaf, the prefix is
// derived from the leaf's bounds, so all keys that are inserted later share it too.
func (o *sortedIndex) extendPrefix(i int) {
	l := o.leaves[i]
	var p []byte
	if i > 0 && i+1 < len(o.leaves) {
		p = commonPrefix(o.lowerBounds[i], o.lowerBounds[i+1])
	} else {
		p = commonPrefix(o.key(slices.MinFunc(l.rows, o.compare).row), o.key(slices.MaxFunc(l.rows, o.compare).row))
	}
	if len(p) >= len(l.prefix)+wordMin {
		o.setPrefix(l, p)
	}
}

// sort sorts the rows of a leaf, using insertion sort if only a few rows are new. A leaf without new rows is likely to
// be searched again. For such a leaf, sort lengthens the common key prefix, so that more comparisons can be decided
// without loading the keys.
func (o *sortedIndex) sort(l *leaf) {
	const few = 8
	if n := len(l.rows); l.sorted == n && !l.tight && n > 0 {
		l.tight = true
		if p := commonPrefix(o.key(l.rows[0].row), o.key(l.rows[n-1].row)); len(p) >= len(l.prefix)+wordMin {
			o.setPrefix(l, p)
		}
	}
	if len(l.rows)-l.sorted > max(few, l.sorted/2) {
		slices.SortFunc(l.rows, o.compare)
	} else {
		for i := l.sorted; i < len(l.rows); i++ {
			p := l.rows[i]
			to, _ := slices.BinarySearchFunc(l.rows[:i], p, o.compare)
			copy(l.rows[to+1:i+1], l.rows[to:i])
			l.rows[to] = p
		}
	}
	l.sorted = len(l.rows)
}

func (o *sortedIndex) less(a, b sortKey) bool {
	if a.word != b.word {
		return a.word < b.word
	}
	return o.compare(a, b) < 0
}

func (o *sortedIndex) compare(a, b sortKey) int {
	switch {
	case a.word != b.word:
		return cmp.Compare(a.word, b.word)
	case a.next != b.next:
		return cmp.Compare(a.next, b.next)
	}
	return bytes.Compare(o.key(a.row), o.key(b.row))
}

// seek returns the leaf index, and the position within that leaf, of the first row whose key is not less than key. It
// sorts the leaf.
func (o *sortedIndex) seek(key []byte) (leaf, at int) {
	if len(o.leaves) == 0 {
		return 0, 0
	}
	leaf = o.find(key)
	l := o.leaves[leaf]
	o.sort(l)
	return leaf, o.rank(l, key)
}

// rank returns the number of rows in a sorted leaf whose keys are less than key.
func (o *sortedIndex) rank(l *leaf, key []byte) int {
	if !bytes.HasPrefix(key, l.prefix) { // A key without the leaf's prefix sorts before or after all of the leaf's rows.
		if bytes.Compare(key, l.prefix) > 0 {
			return len(l.rows)
		}
		return 0
	}
	w := sortKeyOf(key[len(l.prefix):], 0)
	at, _ := slices.BinarySearchFunc(l.rows, key, func(p sortKey, key []byte) int {
		switch {
		case p.word != w.word:
			return cmp.Compare(p.word, w.word)
		case p.next != w.next:
			return cmp.Compare(p.next, w.next)
		}
		return bytes.Compare(o.key(p.row), key)
	})
	return at
}

// forEach calls f for each row in [from, to), in no particular order. For leaves that lie completely inside the range,
// it neither sorts the rows nor loads their keys.
func (o *sortedIndex) forEach(from, to []byte, f func(row uint32)) {
	i, at := o.seek(from)
	for ; i < len(o.leaves); i, at = i+1, 0 {
		l := o.leaves[i]
		whole := i+1 < len(o.leaves) && bytes.Compare(o.lowerBounds[i+1], to) <= 0
		for _, p := range l.rows[at:] {
			if whole || bytes.Compare(o.key(p.row), to) < 0 {
				f(p.row)
			}
		}
		if !whole {
			return
		}
	}
}

// splitKey returns a key that splits [from, to) so that the first part has about the given number of rows. It returns nil if
// the whole range has fewer rows.
func (o *sortedIndex) splitKey(from, to []byte, rows int) []byte {
	for i := o.find(from); i+1 < len(o.leaves) && bytes.Compare(o.lowerBounds[i+1], to) < 0; i++ {
		if rows -= len(o.leaves[i].rows); rows <= 0 {
			return o.lowerBounds[i+1]
		}
	}
	return nil
}

// ascend calls f for each row in [from, to) in ascending order, until f returns false. If to is nil, there is no upper
// bound.
func (o *sortedIndex) ascend(from, to []byte, f func(row uint32) bool) {
	i, at := o.seek(from)
	for ; i < len(o.leaves); i, at = i+1, 0 {
		l := o.leaves[i]
		o.sort(l)
		end, last := len(l.rows), false
		if to != nil && (i+1 == len(o.leaves) || bytes.Compare(o.lowerBounds[i+1], to) > 0) {
			end, last = o.rank(l, to), true
		}
		for ; at < end; at++ {
			if !f(l.rows[at].row) {
				return
			}
		}
		if last {
			return
		}
	}
}

// descend calls f for each row in [from, to) in descending order, until f returns false. If to is nil, there is no
// upper bound.
func (o *sortedIndex) descend(to, from []byte, f func(row uint32) bool) {
	i, at := len(o.leaves)-1, -1
	if to != nil && i >= 0 {
		i, at = o.seek(to)
	}
	for ; i >= 0; i, at = i-1, -1 {
		l := o.leaves[i]
		o.sort(l)
		if at < 0 {
			at = len(l.rows)
		}
		first, last := 0, false
		if bytes.Compare(o.lowerBounds[i], from) <= 0 {
			first, last = o.rank(l, from), true
		}
		for at--; at >= first; at-- {
			if !f(l.rows[at].row) {
				return
			}
		}
		if last {
			return
		}
	}
}
