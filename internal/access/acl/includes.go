package acl

import (
	"cmp"
	"slices"
)

// Includes reports whether the rules outer allow everything that the rules inner allow. It returns false if it can't tell, as for
// different patterns with wildcards in the middle.
func Includes(outer, inner string) bool {
	if outer == inner {
		return true
	}
	wide, _ := Parse(cmp.Or(outer, "+@all")) // The result is nil after an error.
	narrow, _ := Parse(cmp.Or(inner, "+@all"))
	if wide == nil || narrow == nil {
		return false
	}
	for i, bits := range narrow.allowed {
		if bits&^wide.allowed[i] != 0 {
			return false
		}
	}
	if narrow.keys.all && !wide.AllowsAllKeys(ReadWrite) || narrow.channels.all && !wide.channels.all {
		return false
	}
	for _, p := range narrow.channels.list {
		if !wide.channels.contains(p.text, p.access) { // PSUBSCRIBE needs this very pattern.
			return false
		}
	}
	return !slices.ContainsFunc(narrow.keys.list, func(p pattern) bool {
		return !wide.keys.contains(p.text, p.access) && !wide.AllowsKeyPrefix(string(p.text[:p.literal]), p.access)
	})
}
