package functions

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
)

// Store reads and changes a namespace's functions in one transaction.
type Store struct {
	Tx       *store.Tx
	Packing  *datatype.Limits
	Compiled *script.Cache // The namespace's compiled libraries. It is also charged for the index.
}

// Loaded is a library whose code has run and registered its functions, but that is not stored yet.
type Loaded struct {
	*datatype.Library
	Code []byte
}

// Cached returns a namespace's index without a transaction, or nil if it isn't cached.
func Cached(ns *store.Namespace) *Index {
	x, _ := ns.FunctionIndex().(*Index)
	return x
}

func (s Store) storedLibraries() datatype.Libraries {
	return datatype.Space{Tx: s.Tx, Limits: s.Packing, Buf: new(datatype.Buffers)}.Libraries()
}

// Index returns the functions that are visible to the transaction. It builds and caches the index if necessary.
func (s Store) Index() *Index {
	if x, ok := s.Tx.FunctionIndex().(*Index); ok {
		return x
	}
	x := new(Index)
	for _, lib := range s.storedLibraries().All() {
		x.add(&lib)
	}
	// The error is ignored, because stored functions must stay callable and deletable when the memory budget is
	// exhausted. FunctionsMax and FunctionNamesMax limit the index's size.
	_ = s.Compiled.SetIndexBytes(x.size())
	s.Tx.SetFunctionIndex(x)
	return x
}

// Compile returns a function's library from the namespace's cache, or compiles its stored code.
func (s Store) Compile(f *Function) (*script.Script, *script.Code, error) {
	source := func() []byte {
		store.WorkBudget(s.Tx).RequireUnlimited()
		code, _ := s.storedLibraries().Code(f.library.Name)
		return code
	}
	library, err := s.Compiled.GetOrCompileLibrary(f.library.Sum, source)
	if err != nil {
		return nil, nil, err
	}
	code, err := s.Compiled.Code(library, source)
	return library, code, err
}

// Delete deletes a library, and reports whether it existed.
func (s Store) Delete(name string) bool {
	// Use the index only if it is cached. Building it would fail on an unreadable library, which must stay deletable.
	x, cached := s.Tx.FunctionIndex().(*Index)
	if !s.storedLibraries().Delete(name) {
		return false
	}
	if cached {
		x = x.without(name)
		_ = s.Compiled.SetIndexBytes(x.size()) // A smaller size can't exceed the budget.
		s.Tx.SetFunctionIndex(x)
	}
	return true
}

// AddOrReplace adds libraries, and replaces those of the same names. Nothing is written if a function's name would be
// duplicated or a limit exceeded.
func (s Store) AddOrReplace(added ...Loaded) error {
	kept := *s.Index()
	for _, lib := range added {
		kept = *kept.without(lib.Name)
	}
	return s.storeLibraries(&kept, added)
}

// AddNew is like AddOrReplace, but fails if one of the libraries exists already.
func (s Store) AddNew(added ...Loaded) error {
	for _, lib := range added {
		if s.Index().HasLibrary(lib.Name) {
			return family.Error("ERR Library " + lib.Name + " already exists")
		}
	}
	return s.AddOrReplace(added...)
}

// ReplaceAll is like AddOrReplace, but also deletes all other libraries.
func (s Store) ReplaceAll(added ...Loaded) error { return s.storeLibraries(new(Index), added) }

// storeLibraries makes the namespace's libraries the union of kept and added. kept holds the existing libraries that stay. It is
// modified, so it must be an empty index or a copy.
func (s Store) storeLibraries(kept *Index, added []Loaded) error {
	old, flush := s.Index(), kept.libraries == nil
	for _, lib := range added {
		if name := kept.firstCollision(lib.Library); name != "" {
			return family.Error("ERR Function " + name + " already exists")
		}
		kept.add(lib.Library)
	}
	if kept.tooLarge() {
		return script.ErrFunctions
	}
	if err := s.Compiled.SetIndexBytes(kept.size()); err != nil {
		return err
	}
	rows := s.storedLibraries()
	if flush {
		for lib := range old.libraries.values() {
			if !kept.HasLibrary(lib.Name) {
				rows.Delete(lib.Name)
			}
		}
	}
	for _, lib := range added {
		s.Tx.ChargeBuffer(len(lib.Code)) // Count the memory for the encoded copy that Put makes.
		rows.Put(lib.Library, lib.Code)
	}
	s.Tx.SetFunctionIndex(kept)
	return nil
}
