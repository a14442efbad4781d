package datatype

import (
	"iter"
	"slices"
	"strconv"
)

// The limits up to which Redis, in its default configuration, keeps a collection as a listpack or an intset. Programs
// rely on the effects: a scan returns such a collection in one call, and an intset is sorted. These limits are
// independent of Limits, which decide how Atoll stores a collection.
const (
	listpackHashMax    = 512
	listpackMembersMax = 128 // For sets and sorted sets.
	listpackBytesMax   = 64  // For each field, value or member.
	intsetMax          = 512
)

// fitsListpack reports whether Redis would keep the hash as a listpack.
func (h *Hash) fitsListpack() bool {
	small := h.collection.Len() <= listpackHashMax
	if small {
		h.Each(func(field, value []byte) bool {
			small = len(field) <= listpackBytesMax && len(value) <= listpackBytesMax
			return small
		})
	}
	return small
}

// fitsListpack reports whether Redis would keep the sorted set as a listpack.
func (z *ZSet) fitsListpack() bool {
	small := z.Len() <= listpackMembersMax
	if small {
		z.Walk(z.FullSpan(), false, 0, -1, func(member []byte, _ float64) bool {
			small = len(member) <= listpackBytesMax
			return small
		})
	}
	return small
}

// fitsCompactEncoding reports whether Redis would keep the set as a listpack or an intset.
func (s *Set) fitsCompactEncoding() bool {
	if s.Len() > listpackMembersMax {
		return s.Len() <= intsetMax && intsetWidth(s) > 0
	}
	small := true
	s.Each(func(member []byte) bool {
		small = len(member) <= listpackBytesMax
		return small
	})
	return small
}

// InSetOrder calls fn for the members of a set in the order in which Redis lists them, until fn returns false. The
// integers before the first other member are sorted, because Redis starts a set as an intset and converts it at that
// member. Beyond the size of an intset, members stay in the given order.
func InSetOrder(members iter.Seq[[]byte], fn func(member []byte) bool) {
	var integers []int64
	flush := func() bool {
		slices.Sort(integers)
		var text []byte
		for _, n := range integers {
			if text = strconv.AppendInt(text[:0], n, 10); !fn(text) {
				return false
			}
		}
		return true
	}
	sorting := true
	members(func(member []byte) bool {
		if sorting {
			if n, ok := ParseInt(member); ok && len(integers) < intsetMax {
				integers = append(integers, n)
				return true
			}
			if sorting = false; !flush() {
				return false
			}
		}
		return fn(member)
	})
	if sorting {
		flush()
	}
}
