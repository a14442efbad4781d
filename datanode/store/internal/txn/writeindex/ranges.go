package writeindex

import (
	"bytes"
	"slices"
	"sort"
)

// Range is the key range [From, To).
type Range struct{ From, To []byte }

// Union returns the smallest range that includes r and o. If r is the zero value, it returns o.
func (r Range) Union(o Range) Range {
	if r.From == nil || bytes.Compare(o.From, r.From) < 0 {
		r.From = o.From
	}
	if bytes.Compare(o.To, r.To) > 0 {
		r.To = o.To
	}
	return r
}

// Ranges is a sorted list of key ranges that neither overlap nor touch.
type Ranges []Range

// Add adds a range, and merges it with those that it overlaps or touches. It doesn't copy the bounds.
func (l *Ranges) Add(r Range) {
	list := *l
	i := sort.Search(len(list), func(i int) bool { return bytes.Compare(list[i].To, r.From) >= 0 })
	end := i
	for ; end < len(list) && bytes.Compare(list[end].From, r.To) <= 0; end++ {
		r = r.Union(list[end])
	}
	*l = slices.Replace(list, i, end, r)
}

// Find returns the range that contains key.
func (l Ranges) Find(key []byte) (r Range, ok bool) {
	i := sort.Search(len(l), func(i int) bool { return bytes.Compare(l[i].To, key) > 0 })
	if i == len(l) || bytes.Compare(l[i].From, key) > 0 {
		return r, false
	}
	return l[i], true
}
