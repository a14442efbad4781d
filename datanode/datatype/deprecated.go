package datatype

import "github.com/atolldb/atoll/datanode/store"

// Deprecated: Use Lookups.
//
//go:fix inline
type Looks = Lookups

// Deprecated: Use store.Type.Name.
//
//go:fix inline
func TypeName(t store.Type) string { return t.Name() }

// EachBehind calls fn for the members after last, in the order of their hash codes. The set must be spread.
//
// Deprecated: Use Scan.
func (z *ZSet) EachBehind(last []byte, fn func(member []byte, score float64) bool) {
	for name, v := range z.members(z.rowsAfter(last)) {
		score, err := decodeScore(v)
		check(err)
		if !fn(z.member(name), score) {
			return
		}
	}
}
