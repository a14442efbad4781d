package datatype

import (
	"github.com/atolldb/atoll/datanode/store"
)

// Set is a set that one command has opened. Read and modify it, and then call Save.
type Set struct{ collection }

// Set opens the set at key, an empty one when nothing is there.
func (s Space) Set(key []byte) (set Set, err error) {
	err = set.open(&s, key, store.TypeSet)
	return set, err
}

// NewSet starts a new set that replaces the value at key when it is saved.
func (s Space) NewSet(key []byte) Set { return Set{s.newCollection(key, store.TypeSet)} }

// Has reports whether a member is there.
func (s *Set) Has(member []byte) bool {
	if s.row.Spread {
		_, ok := s.memberSize(member)
		return ok
	}
	if s.prepareLookup() {
		_, ok := s.findInTable(member)
		return ok
	}
	w := walkItems(s.packed)
	return s.find(&w, member)
}

// find advances w to member, and reports whether it found the member.
func (s *Set) find(w *items, member []byte) bool {
	for w.next() {
		if string(w.data) == string(member) {
			return true
		}
	}
	check(w.err)
	return false
}

// Add puts a member in and reports whether it is new.
func (s *Set) Add(member []byte) bool {
	if s.Has(member) {
		return false
	}
	s.AddNew(member)
	return true
}

// AddNew adds a member that must not be in the set yet.
func (s *Set) AddNew(member []byte) {
	s.makeRoomFor(member, nil)
	if s.row.Spread {
		s.row.Count++
		s.changed = true
		s.putSubRow(store.SubMember, s.rowName(member), nil, 0)
		return
	}
	s.addPacked(member, nil)
}

// convertToRows converts the set from a single row to one row per member.
func (s *Set) convertToRows() {
	s.startMultiRow()
	w := walkItems(s.packed)
	for w.next() {
		s.putSubRow(store.SubMember, s.rowName(w.data), nil, 0)
		s.row.Count++
	}
	check(w.err)
}

// Delete removes a member and reports whether it was there.
func (s *Set) Delete(member []byte) bool {
	if s.row.Spread {
		size, ok := s.memberSize(member)
		if ok {
			s.row.Count--
			s.deleteSubRow(store.SubMember, s.rowName(member), size)
		}
		return ok
	}
	if s.prepareLookup() {
		return s.removeByTable(member)
	}
	w := walkItems(s.packed)
	ok := s.find(&w, member)
	if ok {
		s.cut(w.start, w.at, 1)
	}
	return ok
}

// Each calls fn for every member until fn returns false. A packed set is visited in insertion order.
// A spread one is ordered by the members' hash codes. The slice is only valid during the call, and fn must not modify
// the set.
func (s *Set) Each(fn func(member []byte) bool) {
	if s.row.Spread {
		s.EachAfter(nil, fn)
		return
	}
	s.finishDraft()
	w := walkItems(s.packed)
	for w.next() {
		if !fn(w.data) {
			return
		}
	}
	check(w.err)
}

// EachAfter is like Each for a spread set, but starts after the member last, which needn't exist any more. A nil last means all
// members. IsLarge must be true.
func (s *Set) EachAfter(last []byte, fn func(member []byte) bool) {
	for name := range s.memberRows(s.boundAfterMember(last)) {
		if !fn(s.memberFromRowName(name)) {
			return
		}
	}
}
