package writebuffer

import (
	"bytes"
	"slices"
)

// span is a range of keys, from one on to before another.
type span struct{ from, to []byte }

// spans are ranges in order, of which no two touch.
type spans []span

// add takes a range in, as one with those that it touches.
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
