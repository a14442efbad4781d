package blockmap

import (
	"bytes"
	"slices"
	"sort"
)

// spans is a sorted list of ranges of keys that don't overlap.
type spans struct {
	bounds keyList // The start and the end of each range.
}

// cover reports whether key is within a range, or at its end.
func (s *spans) cover(key []byte) bool {
	i, equal := s.bounds.search(key)
	return equal || i%2 == 1
}

// keyList is a sorted list of keys. It has no pointer for each key, so the garbage collector needn't scan it.
type keyList struct {
	prefix   []byte   // Common to all keys but the last. In an index, that key is shortened to almost nothing.
	last     []byte   // The last key.
	suffixes []byte   // The rest of each key but the last.
	ends     []uint32 // The end of each key's part of suffixes.
}

// add appends a key. compact must be called after the last one.
func (l *keyList) add(key []byte) {
	l.suffixes = append(l.suffixes, key...)
	l.ends = append(l.ends, uint32(len(l.suffixes)))
}

func (l *keyList) suffix(i int) []byte {
	if i == 0 {
		return l.suffixes[:l.ends[0]]
	}
	return l.suffixes[l.ends[i-1]:l.ends[i]]
}

// compact moves the last key and the common prefix out of suffixes.
func (l *keyList) compact() {
	n := len(l.ends)
	if n == 0 {
		return
	}
	first, lastButOne := l.suffix(0), l.suffix(max(n-2, 0))
	shared := 0
	for shared < min(len(first), len(lastButOne)) && first[shared] == lastButOne[shared] {
		shared++
	}
	short := keyList{prefix: slices.Clone(first[:shared]), last: slices.Clone(l.suffix(n - 1)), ends: make([]uint32, 0, n)}
	short.suffixes = make([]byte, 0, len(l.suffixes)-len(short.last)-shared*(n-1))
	for i := range n - 1 {
		short.add(l.suffix(i)[shared:])
	}
	short.add(nil)
	*l = short
}

// search returns the index of the first key that is at least key, or the number of keys if there is none.
func (l *keyList) search(key []byte) (index int, equal bool) {
	n := len(l.ends)
	if n == 0 {
		return 0, false
	}
	if rest, ok := bytes.CutPrefix(key, l.prefix); ok {
		index = sort.Search(n-1, func(i int) bool { return bytes.Compare(l.suffix(i), rest) >= 0 })
		equal = bytes.Equal(l.suffix(index), rest)
	} else if bytes.Compare(key, l.prefix) > 0 {
		index = n - 1
	}
	if index < n-1 {
		return index, equal
	}
	order := bytes.Compare(l.last, key)
	if order < 0 {
		return n, false
	}
	return n - 1, order == 0
}

func (l *keyList) bytes() int { return cap(l.prefix) + cap(l.last) + cap(l.suffixes) + 4*cap(l.ends) }
