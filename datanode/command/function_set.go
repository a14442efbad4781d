package command

import (
	"strings"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
)

// functionSet is what a node knows of a namespace's functions at one moment. It never changes once the store has it.
//
// The store forgets it at the first change of a function, whether by a command here, the primary's log on a replica, a full sync or a purge. The
// next call then builds one from the rows. A command that changes functions gives the store a changed copy instead, which costs only as much as the
// change.
type functionSet struct {
	libraries *tree[datatype.Library]
	functions *tree[function] // by name in lower case
	libs      int             // how many libraries there are
	count     int             // of functions
	bytes     int             // of the names of both, and of descriptions
}

// function is a function as a script that is called by name.
type function struct {
	script.Script
	library *datatype.Library
}

// functionsOf returns the functions that a transaction of the session's namespace sees.
func (c *Ctx) functionsOf(tx *store.Tx) *functionSet {
	if set, ok := tx.Derived().(*functionSet); ok {
		return set
	}
	set := newFunctionSet()
	for _, lib := range c.librariesOf(tx).All() {
		set.add(&lib)
	}
	// Stored functions must stay callable and deletable without room in the budget. FunctionsMax and FunctionNamesMax bound the set.
	_ = c.Session.ns.state.libraries.SetIndexBytes(set.size())
	tx.Derive(set)
	return set
}

func (c *Ctx) librariesOf(tx *store.Tx) datatype.Libraries {
	return datatype.Space{Tx: tx, Limits: c.ex.env.Data.Packing(), Buf: new(datatype.Buffers)}.Libraries()
}

func newFunctionSet() *functionSet { return new(functionSet) }

func (s *functionSet) libraryCount() int { return s.libs }

// size returns the bytes of memory that the set takes, about. A function's name may be there twice, once in lower case.
func (s *functionSet) size() int {
	const entryBytes = 256
	return entryBytes*(s.libs+s.count) + 2*s.bytes
}

// tally adds a library to the counts, or with a sign of -1 subtracts it.
func (s *functionSet) tally(lib *datatype.Library, sign int) {
	s.libs += sign
	s.count += sign * len(lib.Functions)
	s.bytes += sign * len(lib.Name)
	for _, f := range lib.Functions {
		s.bytes += sign * (len(f.Name) + len(f.Description))
	}
}

// tooLarge reports whether the counts are beyond what a namespace may have.
func (s *functionSet) tooLarge() bool {
	return s.count > script.FunctionsMax || s.bytes > script.FunctionNamesMax
}

// add is for a set that is being made.
func (s *functionSet) add(lib *datatype.Library) {
	s.libraries = s.libraries.with(lib.Name, lib)
	s.tally(lib, 1)
	for _, f := range lib.Functions {
		name := strings.ToLower(f.Name)
		if s.functions.get(name) != nil { // two of one library whose names differ in their case alone: Redis, too, calls only one of them
			continue
		}
		called := &function{library: lib}
		if called.Function = f.Name; f.Flags&datatype.FunctionNoWrites != 0 {
			called.Flags = script.NoWrites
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

// collides returns the first function of a library that there is already, or nothing.
func (s *functionSet) collides(lib *datatype.Library) string {
	for _, f := range lib.Functions {
		if s.functions.get(strings.ToLower(f.Name)) != nil {
			return f.Name
		}
	}
	return ""
}

// find returns the function of a name, in whatever case, or nil.
func (s *functionSet) find(name []byte) *function {
	if len(name) > s.bytes { // not worth a copy
		return nil
	}
	return s.functions.get(strings.ToLower(string(name)))
}
