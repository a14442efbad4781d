package command

import (
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
)

// functionSet is what a node knows of a namespace's functions at one moment. It never changes. The store forgets it with the first change of a
// function, whoever makes it: a command here, the primary's log on a replica, a full sync, a purge. So a call asks for nothing but the set, and
// who finds none makes it of the rows.
type functionSet struct {
	libraries []*datatype.Library // in the order of their names, and behind these what is being added
	byName    map[string]*datatype.Library
	functions map[string]*function // by name in lower case
	count     int                  // of functions
	bytes     int                  // of their names and descriptions
}

// function is a function as a script that is called by name.
type function struct {
	script.Script
	library *datatype.Library
}

// functionsOf returns the functions that a transaction sees.
func functionsOf(tx *store.Tx, env *family.Env) *functionSet {
	if set, ok := tx.Derived().(*functionSet); ok {
		return set
	}
	set := newFunctionSet()
	for _, lib := range librariesOf(tx, env).All() {
		set.add(&lib)
	}
	tx.Derive(set)
	return set
}

func librariesOf(tx *store.Tx, env *family.Env) datatype.Libraries {
	return datatype.Space{Tx: tx, Limits: env.Packing(), Buf: new(datatype.Buffers)}.Libraries()
}

func newFunctionSet() *functionSet {
	return &functionSet{byName: make(map[string]*datatype.Library), functions: make(map[string]*function)}
}

// add is for a set that is being made.
func (s *functionSet) add(lib *datatype.Library) {
	s.libraries, s.byName[lib.Name] = append(s.libraries, lib), lib
	s.count += len(lib.Functions)
	for _, f := range lib.Functions {
		s.bytes += len(f.Name) + len(f.Description)
		name := strings.ToLower(f.Name)
		if s.functions[name] != nil { // two of one library whose names differ in their case alone: Redis, too, calls only one of them
			continue
		}
		called := &function{library: lib}
		if called.Function = f.Name; f.Flags&datatype.FunctionNoWrites != 0 {
			called.Flags = script.NoWrites
		}
		s.functions[name] = called
	}
}

// without is a copy of the set without the libraries whose names the given ones have.
func (s *functionSet) without(others ...loaded) *functionSet {
	gone := make(map[string]bool, len(others))
	for _, lib := range others {
		gone[lib.Name] = true
	}
	kept := newFunctionSet()
	for _, lib := range s.libraries {
		if !gone[lib.Name] {
			kept.add(lib)
		}
	}
	return kept
}

// collides returns the first function of a library that there is already, or nothing.
func (s *functionSet) collides(lib *datatype.Library) string {
	for _, f := range lib.Functions {
		if s.functions[strings.ToLower(f.Name)] != nil {
			return f.Name
		}
	}
	return ""
}

// find returns the function of a name, in whatever case, or nil.
func (s *functionSet) find(name []byte) *function { return s.functions[strings.ToLower(string(name))] }

func (s *functionSet) libraryCount() int { return len(s.libraries) }
