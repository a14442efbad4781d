package writebuffer

import (
	"bytes"
	"slices"
)

// span is the key range [from, to).
type span struct{ from, to []byte }

// spans is a sorted list of key ranges that neither overlap nor touch.
type spans []span

// add inserts the range [from, to), and merges it with the ranges that it overlaps or touches.
func (s *spans) add(from, to []byte) {
	if bytes.Compare(from, to) >= 0 {
		return
	}
	first, _ := slices.BinarySearchFunc(*s, from, func(s span, from []byte) int { return bytes.Compare(s.to, from) })
	behind := first
	for ; behind < len(*s) && bytes.Compare((*s)[behind].from, to) <= 0; behind++ {
		if bytes.Compare((*s)[behind].from, from) < 0 {
			from = (*s)[behind].from
		}
		if bytes.Compare((*s)[behind].to, to) > 0 {
			to = (*s)[behind].to
		}
	}
	*s = slices.Replace(*s, first, behind, span{from, to})
}

func (s spans) has(key []byte) bool {
	if len(s) == 0 {
		return false
	}
	i, found := slices.BinarySearchFunc(s, key, func(s span, key []byte) int { return bytes.Compare(s.from, key) })
	return found || i > 0 && bytes.Compare(key, s[i-1].to) < 0
}
