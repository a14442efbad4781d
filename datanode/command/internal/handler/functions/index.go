// Package functions keeps a namespace's Redis functions: the libraries that are stored as rows (Store), and an index of
// them in memory (Index). Package script runs their code.
//
// The store drops the cached index whenever a function changes, whether through a local command, replication or the
// deletion of the namespace's data. The next call then rebuilds the index from the stored rows. A command that changes
// functions avoids the rebuild by caching a modified copy, whose cost is proportional to the change.
package functions

import (
	"strings"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script"
)

// Index finds a namespace's libraries and functions by name. It is immutable once the store has cached it.
type Index struct {
	libraries *tree[datatype.Library]
	functions *tree[Function] // By lower-case name.
	libs      int             // The number of libraries.
	count     int             // The number of functions.
	bytes     int             // The total length of library names, function names and descriptions.
}

// Function is a Redis function: a script that belongs to a library and is called by name.
type Function struct {
	script.Script
	library *datatype.Library
}

// LibraryCount returns the number of libraries.
func (x *Index) LibraryCount() int { return x.libs }

// FunctionCount returns the number of functions.
func (x *Index) FunctionCount() int { return x.count }

// HasLibrary reports whether there is a library of that name.
func (x *Index) HasLibrary(name string) bool { return x.libraries.get(name) != nil }

// size estimates the index's memory in bytes. Names count twice, because a function's name may also be stored in lower
// case.
func (x *Index) size() int {
	const entryBytes = 256
	return entryBytes*(x.libs+x.count) + 2*x.bytes
}

// updateCounts adds a library to the index's counts if sign is 1, and subtracts it if sign is -1.
func (x *Index) updateCounts(lib *datatype.Library, sign int) {
	x.libs += sign
	x.count += sign * len(lib.Functions)
	x.bytes += sign * len(lib.Name)
	for _, f := range lib.Functions {
		x.bytes += sign * (len(f.Name) + len(f.Description))
	}
}

// tooLarge reports whether the index exceeds a namespace's limits on functions.
func (x *Index) tooLarge() bool {
	return x.count > script.FunctionsMax || x.bytes > script.FunctionNamesMax
}

// add adds a library in place, so it must not be called once the store has cached the index.
func (x *Index) add(lib *datatype.Library) {
	x.libraries = x.libraries.with(lib.Name, lib)
	x.updateCounts(lib, 1)
	for _, f := range lib.Functions {
		name := strings.ToLower(f.Name)
		if x.functions.get(name) != nil { // Two names in a library differ only in case. Redis also calls only one of them.
			continue
		}
		called := &Function{library: lib}
		if called.Function = f.Name; f.Flags&datatype.FunctionNoWrites != 0 {
			called.Flags = script.NoWrites
		}
		if f.Flags&datatype.FunctionAllowOOM != 0 {
			called.Flags |= script.AllowOOM
		}
		x.functions = x.functions.with(name, called)
	}
}

// without returns a copy of the index that lacks the library of that name.
func (x *Index) without(name string) *Index {
	kept := *x
	if lib := x.libraries.get(name); lib != nil {
		kept.libraries = kept.libraries.without(name)
		kept.updateCounts(lib, -1)
		for _, f := range lib.Functions {
			kept.functions = kept.functions.without(strings.ToLower(f.Name))
		}
	}
	return &kept
}

// firstCollision returns the name of the first function of lib that is already in the index, or "".
func (x *Index) firstCollision(lib *datatype.Library) string {
	for _, f := range lib.Functions {
		if x.functions.get(strings.ToLower(f.Name)) != nil {
			return f.Name
		}
	}
	return ""
}

// Find looks up a function by name, ignoring case, and returns nil if there is none.
func (x *Index) Find(name []byte) *Function {
	if len(name) > x.bytes { // No function has such a long name, so avoid copying it.
		return nil
	}
	return x.functions.get(strings.ToLower(string(name)))
}
