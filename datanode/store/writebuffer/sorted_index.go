package writebuffer

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/atolldb/atoll/datanode/store/prefetch"
)

// sortedIndex keeps rows in the order of their keys, as far as somebody wants to know it: leaves of rows lie in order, and within a
// leaf rows lie as they came until somebody walks there.
type sortedIndex struct {
	lowerBounds [][]byte // no key of a leaf is below; the first one's is empty
	heads       []head   // of lows
	leaves      []*leaf
	last        int    // the leaf that has got the last row
	sequential  bool   // and the row before it
	keyArena    []byte // memory of lows and prefixes
	key         func(row uint32) []byte
	memory      *Memory
}

const leafRows = 512

type leaf struct {
	prefix []byte // that all keys begin with
	rows   []sortKey
	sorted int  // so many of rows are in order
	tight  bool // no much longer prefix is that of all keys
}

// sortKey is a row by the sixteen bytes of its key behind the leaf's prefix: that is enough to compare most rows, without a
// look at their keys. Eight aren't for fields of hashes and the like, whose keys have a version in the middle.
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

// head is the first bytes of a key as numbers, with zeros behind a shorter key. Keys whose heads differ are in the order of their heads.
type head struct{ a, b, c uint64 }

func headOf(key []byte) head {
	return head{word(key), word(key[min(8, len(key)):]), word(key[min(16, len(key)):])}
}

// find returns the leaf that a key belongs to. No branch depends on which of two heads is the lower: the processor would guess half of them wrong.
func (o *sortedIndex) find(key []byte) (leaf int) {
	h := headOf(key)
	for n := len(o.heads); n > 1; n -= n / 2 {
		mid := leaf + n/2
		low := &o.heads[mid]
		c, below := bits.Sub64(h.c, low.c, 0)
		b, below := bits.Sub64(h.b, low.b, below)
		a, below := bits.Sub64(h.a, low.a, below)
		if a|b|c == 0 && bytes.Compare(key, o.lowerBounds[mid]) < 0 {
			below = 1
		}
		leaf += n / 2 & int(below-1)
	}
	return leaf
}

// has reports whether a key belongs to a leaf.
func (o *sortedIndex) has(leaf int, key []byte) bool {
	return bytes.Compare(o.lowerBounds[leaf], key) <= 0 && (leaf+1 == len(o.lowerBounds) || bytes.Compare(key, o.lowerBounds[leaf+1]) < 0)
}

// copyKey returns a copy of a short key beside other such copies. A new row is compared with its leaf's prefix, and with the lows that have its head. In their
// records each of these would lie on a page of its own.
func (o *sortedIndex) copyKey(key []byte) []byte {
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

// addAll takes up to addAtOnce rows that aren't there, whose numbers follow each other from first on. Their keys stay as they are. A leaf and its last row
// are seldom in the processor's cache, so it asks for those of all rows first.
func (o *sortedIndex) addAll(keys [][]byte, first uint32) {
	if len(o.leaves) == 0 && len(keys) > 0 {
		o.lowerBounds, o.heads, o.leaves = [][]byte{nil}, []head{{}}, []*leaf{o.memory.leaf(nil)}
	}
	var found [addAtOnce]int
	for k, key := range keys {
		i := o.last
		if !o.sequential || !o.has(i, key) { // rows of a list or a stream come to one place
			i = o.find(key)
		}
		found[k], o.last, o.sequential = i, i, i == o.last
	}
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
		if len(o.leaves) != leaves { // a split has moved them
			i = o.find(key)
		}
		o.add(i, key, first+uint32(k))
	}
}

// add puts a row into its leaf.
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

// commonPrefix returns what two keys both begin with.
func commonPrefix(a, b []byte) []byte {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return a[:i]
		}
	}
	return a[:n]
}

// setPrefix gives a leaf another prefix.
func (o *sortedIndex) setPrefix(l *leaf, prefix []byte) {
	l.prefix = o.copyKey(prefix)
	for i := range l.rows {
		l.rows[i] = sortKeyOf(o.key(l.rows[i].row)[len(prefix):], l.rows[i].row)
	}
}

// wordMin is how much longer a prefix must be for all words to be made anew.
const wordMin = 4

// samples are how many rows of a leaf are sorted to find one near its middle.
const samples = 15

// split makes two leaves of a full one, without sorting it. Where rows come in order, the left one stays full.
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
	right := o.memory.leaf(l.prefix)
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
	o.lowerBounds = slices.Insert(o.lowerBounds, i+1, o.copyKey(o.key(low.row)))
	o.heads = slices.Insert(o.heads, i+1, headOf(o.lowerBounds[i+1]))
	o.leaves = slices.Insert(o.leaves, i+1, right)
	o.extendPrefix(i)
	o.extendPrefix(i + 1)
}

// extendPrefix gives a leaf a longer prefix if that is worth it. Where others lie on both sides, it is one that later keys will
// have too.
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

// sort puts the rows of a leaf in order. Few new ones are each put in their place. Where none has come since the last time, others
// will look there too: it is worth a prefix that lets them compare words.
func (o *sortedIndex) sort(l *leaf) {
	const few = 8
	if n := len(l.rows); l.sorted == n && !l.tight && n > 0 {
		l.tight = true
		if p := commonPrefix(o.key(l.rows[0].row), o.key(l.rows[n-1].row)); len(p) >= len(l.prefix)+wordMin {
			o.setPrefix(l, p)
		}
	}
	if len(l.rows)-l.sorted > few {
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

// seek returns the place of the first row at or behind a key.
func (o *sortedIndex) seek(key []byte) (leaf, at int) {
	if len(o.leaves) == 0 {
		return 0, 0
	}
	leaf = o.find(key)
	l := o.leaves[leaf]
	o.sort(l)
	return leaf, o.rank(l, key)
}

// rank returns how many rows of a leaf, which are in order, lie before a key.
func (o *sortedIndex) rank(l *leaf, key []byte) int {
	if !bytes.HasPrefix(key, l.prefix) { // then it is before all of them, or behind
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

// forEach calls f with the rows from a key on to before another. It looks at no key of a leaf that lies between the two.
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

// cut returns a key behind from, and before to, with about so many rows between them; nil if there are fewer up to to.
func (o *sortedIndex) cut(from, to []byte, rows int) []byte {
	for i := o.find(from); i+1 < len(o.leaves) && bytes.Compare(o.lowerBounds[i+1], to) < 0; i++ {
		if rows -= len(o.leaves[i].rows); rows <= 0 {
			return o.lowerBounds[i+1]
		}
	}
	return nil
}

// ascend calls f with the rows from a key on to before another, nil: to the end, in order, until it returns false.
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

// descend calls f with the rows before a key, nil: with all, down to another one, the last first, until it returns false.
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
