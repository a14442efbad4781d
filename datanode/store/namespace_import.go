package store

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Import records the progress of importing another server's data into a namespace. It is written in the same
// transaction as the imported data, so the two are consistent after a crash.
type Import struct {
	Name     string // Name has 1 to ImportNameMax bytes. It tells concurrent imports from several servers apart.
	Position []byte // Position is opaque to the store, and has up to ImportPositionMax bytes.
	// Held locks the namespace until the import ends: only imports may write to it, and expired keys aren't deleted.
	Held bool
}

// Size limits of an Import's fields, in bytes, and constants of its encoding.
const (
	ImportNameMax     = 128
	ImportPositionMax = 1 << 10

	importVersion = 1
	importHeld    = 0x01
)

// An import's row holds a version byte, a flags byte, and the position.

func (i *Import) encode() []byte {
	flags := byte(0)
	if i.Held {
		flags |= importHeld
	}
	return append([]byte{importVersion, flags}, i.Position...)
}

func decodeImport(name, value []byte) (Import, error) {
	if len(value) < 2 || value[0] != importVersion || value[1]&^importHeld != 0 {
		return Import{}, fmt.Errorf("%w: the stored state of import %q can't be decoded", ErrDamage, name)
	}
	return Import{Name: string(name), Position: bytes.Clone(value[2:]), Held: value[1]&importHeld != 0}, nil
}

func importRow(ns uint64, name string) []byte { return append(systemRow(sysImport, ns), name...) }

// Imports returns the namespace's running imports, sorted by name. They can't change while the caller has an exclusive
// transaction.
func (n *Namespace) Imports() []Import {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.SortedFunc(maps.Values(n.imports), func(a, b Import) int { return strings.Compare(a.Name, b.Name) })
}

// IsImporting reports whether the namespace rejects client writes because data is being imported into it from another server.
func (n *Namespace) IsImporting() bool { return n.importing.Load() }

func (n *Namespace) setImporting(held bool) (was bool) {
	if held {
		n.store.importing.Store(n.id, nil)
	} else {
		n.store.importing.Delete(n.id)
	}
	return n.importing.Swap(held)
}

// ImportingNamespaces returns, in ascending order, the ids of the namespaces that reject client writes because data is being
// imported into them from another server.
func (s *Store) ImportingNamespaces() []uint64 {
	var ids []uint64
	for id := range s.importing.Range {
		ids = append(ids, id.(uint64))
	}
	slices.Sort(ids)
	return ids
}

// MarkImport marks the transaction as part of an import of data from another server. The transaction may then write even
// while the import forbids other writes. It must lock the whole namespace.
//
// If the parameter still is true, the transaction treats no key as expired. During an import only the source server can
// decide that a key has expired, because a write that hasn't arrived yet may have extended the key's TTL.
func (tx *Tx) MarkImport(still bool) {
	tx.mustBeExclusive("an import")
	tx.isImport = true
	tx.now = tx.clock
	if still {
		tx.now = noExpiryMS
	}
}

// ExpirySuspended reports whether the transaction treats no key as expired, because it imports data from another server that
// decides about expiry.
func (tx *Tx) ExpirySuspended() bool { return tx.now != tx.clock }

// noExpiryMS is a time, in Unix milliseconds, that is so early that nothing has expired. It isn't 0, because 0 means
// that no time is set.
const noExpiryMS = 1

// PutImport records an import's progress.
func (tx *Tx) PutImport(i Import) { tx.write(importRow(tx.ns.id, i.Name), i.encode()) }

// EndImport deletes the progress record of an import from another server. If that import was blocking client writes to
// the namespace, it no longer does.
func (tx *Tx) EndImport(name string) { tx.remove(importRow(tx.ns.id, name)) }

// observeImport updates the in-memory list of imports after an import's row was set or deleted.
func (n *Namespace) observeImport(name, value []byte, set bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.imports, string(name))
	if set {
		i, err := decodeImport(name, value)
		if err != nil { // The row is corrupt, which Verify reports. To be safe, assume that the import forbids other writes.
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
		for _, ks := range n.spaces { // Keys may have expired while the import suspended expiry.
			ks.scheduleSweep(0)
		}
		n.store.sweeper.trigger()
	}
}
