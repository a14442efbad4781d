package command

import (
	"strings"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
)

// functionSet is an in-memory index of a namespace's Redis functions. Once it has been handed to the store's cache with
// Tx.SetFunctionIndex, the set is immutable.
//
// The store drops the cached set whenever a function changes, whether through a local command, replication or the
// deletion of the namespace's data. The next call then rebuilds the set from the stored rows. A command that changes
// functions avoids the rebuild by caching a modified copy, whose cost is proportional to the change.
type functionSet struct {
	libraries *tree[datatype.Library]
	functions *tree[function] // By lower-case name.
	libs      int             // The number of libraries.
	count     int             // The number of functions.
	bytes     int             // The total length of library names, function names and descriptions.
}

// function is a Redis function: a script that belongs to a library and is called by name.
type function struct {
	script.Script
	library *datatype.Library
}

// functionsOf returns the functions that are visible to tx. It builds and caches the set if necessary.
func (c *Ctx) functionsOf(tx *store.Tx) *functionSet {
	if set, ok := tx.FunctionIndex().(*functionSet); ok {
		return set
	}
	set := new(functionSet)
	for _, lib := range c.librariesOf(tx).All() {
		set.add(&lib)
	}
	// The error is ignored, because stored functions must stay callable and deletable when the memory budget is
	// exhausted. FunctionsMax and FunctionNamesMax limit the set's size.
	_ = c.Session.ns.state.libraries.SetIndexBytes(set.size())
	tx.SetFunctionIndex(set)
	return set
}

func (c *Ctx) librariesOf(tx *store.Tx) datatype.Libraries {
	return datatype.Space{Tx: tx, Limits: c.ex.env.Data.Packing(), Buf: new(datatype.Buffers)}.Libraries()
}

// size estimates the set's memory in bytes. Names count twice, because a function's name may also be stored in lower
// case.
func (s *functionSet) size() int {
	const entryBytes = 256
	return entryBytes*(s.libs+s.count) + 2*s.bytes
}

// tally adds a library to the set's counts if sign is 1, and subtracts it if sign is -1.
func (s *functionSet) tally(lib *datatype.Library, sign int) {
	s.libs += sign
	s.count += sign * len(lib.Functions)
	s.bytes += sign * len(lib.Name)
	for _, f := range lib.Functions {
		s.bytes += sign * (len(f.Name) + len(f.Description))
	}
}

// tooLarge reports whether the set exceeds a namespace's limits on functions.
func (s *functionSet) tooLarge() bool {
	return s.count > script.FunctionsMax || s.bytes > script.FunctionNamesMax
}

// add adds a library in place, so it must not be called once the store has cached the set.
func (s *functionSet) add(lib *datatype.Library) {
	s.libraries = s.libraries.with(lib.Name, lib)
	s.tally(lib, 1)
	for _, f := range lib.Functions {
		name := strings.ToLower(f.Name)
		if s.functions.get(name) != nil { // Two names in a library differ only in case. Redis also calls only one of them.
			continue
		}
		called := &function{library: lib}
		if called.Function = f.Name; f.Flags&datatype.FunctionNoWrites != 0 {
			called.Flags = script.NoWrites
		}
		if f.Flags&datatype.FunctionAllowOOM != 0 {
			called.Flags |= script.AllowOOM
		}
		s.functions = s.functions.with(name, called)
	}
}

// without returns a copy of the set that lacks the library of that name.
func (s *functionSet) without(name string) *functionSet {
	kept := *s
	if lib := s.libraries.get(name); lib != nil {
		kept.libraries = kept.libraries.without(name)
		kept.tally(lib, -1)
		for _, f := range lib.Functions {
			kept.functions = kept.functions.without(strings.ToLower(f.Name))
		}
	}
	return &kept
}

// collides returns the name of the first function of lib that is already in the set, or "".
func (s *functionSet) collides(lib *datatype.Library) string {
	for _, f := range lib.Functions {
		if s.functions.get(strings.ToLower(f.Name)) != nil {
			return f.Name
		}
	}
	return ""
}

// find looks up a function by name, ignoring case, and returns nil if there is none.
func (s *functionSet) find(name []byte) *function {
	if len(name) > s.bytes { // No function has such a long name, so avoid copying it.
		return nil
	}
	return s.functions.get(strings.ToLower(string(name)))
}
