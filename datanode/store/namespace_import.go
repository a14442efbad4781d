package store

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Import is how far a namespace has taken over the data of another server. It is written in the run that takes over the data, so that both are there
// after a crash, or neither.
type Import struct {
	Name     string // 1 to ImportNameMax bytes; a namespace may take over from several servers at once
	Position []byte // the importer's own word for it, up to ImportPositionMax bytes
	// Held says that until the import has ended nothing but it changes the namespace, and no key goes since its time has run out.
	Held bool
}

// The bounds of an import's row.
const (
	ImportNameMax     = 128
	ImportPositionMax = 1 << 10

	importVersion = 1
	importHeld    = 0x01
)

// An import's row is a version, flags, and the position.

func (i *Import) encode() []byte {
	flags := byte(0)
	if i.Held {
		flags |= importHeld
	}
	return append([]byte{importVersion, flags}, i.Position...)
}

func decodeImport(name, value []byte) (Import, error) {
	if len(value) < 2 || value[0] != importVersion || value[1]&^importHeld != 0 {
		return Import{}, fmt.Errorf("%w: row of the import %q", ErrDamage, name)
	}
	return Import{Name: string(name), Position: bytes.Clone(value[2:]), Held: value[1]&importHeld != 0}, nil
}

func importRow(ns uint64, name string) []byte { return append(systemRow(sysImport, ns), name...) }

// Imports returns the imports that are under way, by their names. An exclusive run sees them stay as they are.
func (n *Namespace) Imports() []Import {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.SortedFunc(maps.Values(n.imports), func(a, b Import) int { return strings.Compare(a.Name, b.Name) })
}

// Held reports whether an import has the namespace to itself.
func (n *Namespace) Held() bool { return n.importing.Load() }

func (n *Namespace) setImporting(held bool) (was bool) {
	if held {
		n.store.importing.Store(n.id, nil)
	} else {
		n.store.importing.Delete(n.id)
	}
	return n.importing.Swap(held)
}

// Importing returns the ids of the namespaces that an import holds, ascending.
func (s *Store) Importing() []uint64 {
	var ids []uint64
	for id := range s.importing.Range {
		ids = append(ids, id.(uint64))
	}
	slices.Sort(ids)
	return ids
}

// Imports makes the run, an exclusive one, a part of an import: it may change a namespace that is held. In such a namespace the source says which keys
// have run out, and it may have given a key more time in a write that is still to come. So with still nothing has run out for the run.
func (tx *Tx) Imports(still bool) {
	if !tx.opts.Exclusive {
		panic("store: an import outside an exclusive run")
	}
	tx.isImport, tx.now = true, tx.clock
	if still {
		tx.now = noExpiryMS
	}
}

// Still reports whether nothing has run out for the run.
func (tx *Tx) Still() bool { return tx.now != tx.clock }

// noExpiryMS is a time at which nothing has run out, in Unix milliseconds. 0 stands for no time.
const noExpiryMS = 1

// PutImport notes how far an import is, and EndImport that it is over.
func (tx *Tx) PutImport(i Import) { tx.write(importRow(tx.ns.id, i.Name), i.encode()) }

// EndImport removes an import's row.
func (tx *Tx) EndImport(name string) { tx.remove(importRow(tx.ns.id, name)) }

// observeImport keeps in memory what a row says.
func (n *Namespace) observeImport(name, value []byte, set bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.imports, string(name))
	if set {
		i, err := decodeImport(name, value)
		if err != nil { // Verify says so. Whatever it was, it held the namespace
			i = Import{Name: string(name), Held: true}
		}
		if n.imports == nil {
			n.imports = make(map[string]Import)
		}
		n.imports[i.Name] = i
	}
	held := false
	for _, i := range n.imports {
		held = held || i.Held
	}
	if n.setImporting(held) && !held {
		for _, ks := range n.spaces { // has keys that have run out meanwhile
			ks.scheduleSweep(0)
		}
		n.store.sweeper.trigger()
	}
}
