package store

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/internal/placement"
)

// A namespace that a move has touched has a sysCopy row, which holds a placement.Copy: a version byte, the phase, Move
// and SealedBy as varints, and the metadata history's ID. The row is written only by exclusive transactions, so it
// doesn't change while a transaction holds the namespace's gate.
const copyVersion = 1

func encodeCopy(c placement.Copy) []byte {
	b := binary.AppendUvarint([]byte{copyVersion, byte(c.Phase)}, c.Move)
	return append(binary.AppendUvarint(b, c.SealedBy), c.History...)
}

func decodeCopy(b []byte) (c placement.Copy, err error) {
	if len(b) > 2 && b[0] == copyVersion && placement.Phase(b[1]) <= placement.Dropped {
		c.Phase = placement.Phase(b[1])
		var n, m int
		if c.Move, n = binary.Uvarint(b[2:]); n > 0 {
			if c.SealedBy, m = binary.Uvarint(b[2+n:]); m > 0 {
				c.History = string(b[2+n+m:])
				return c, nil
			}
		}
	}
	return placement.Copy{}, fmt.Errorf("%w: invalid state record of a namespace's copy: %x", ErrDamage, b)
}

// observeCopyState updates the in-memory state after the namespace's sysCopy row was written or loaded.
func (n *Namespace) observeCopyState(value []byte) {
	c, err := decodeCopy(value)
	if err != nil { // Verify reports the corrupt row. To be safe, don't serve the namespace.
		c = placement.Copy{Phase: placement.Incoming}
	}
	n.copy.Store(&c)
	n.store.copies.Store(n.id, nil)
	if c.CheckWritable() == nil {
		for _, ks := range n.keyspaces() { // The sweeper has skipped the namespace until now.
			ks.scheduleSweep(0)
		}
		n.store.sweeper.trigger()
	}
}

// CopyState returns the state of this group's rows of the namespace, as of the last applied entry.
func (n *Namespace) CopyState() placement.Copy {
	if c := n.copy.Load(); c != nil {
		return *c
	}
	return placement.Copy{}
}

// CopyState is like Namespace.CopyState, but doesn't create the namespace's in-memory state.
func (s *Store) CopyState(namespace uint64) placement.Copy {
	if n, ok := s.namespaces.Load(namespace); ok {
		return n.(*Namespace).CopyState()
	}
	return placement.Copy{}
}

// MovedNamespaces returns, in ascending order, the ids of the namespaces that a move has touched in this group.
func (s *Store) MovedNamespaces() (ids []uint64) {
	for id := range s.copies.Range {
		ids = append(ids, id.(uint64))
	}
	slices.Sort(ids)
	return ids
}

// PlacementError may be called after Begin has returned false. It returns the error of placement.Check if that was the reason,
// or nil if a script holds a lock.
func (tx *Tx) PlacementError() error { return tx.opts.refused }

// checkCopyWritable keeps writers that no view has admitted, such as the sweeper or a restore, away from a copy that is sealed,
// incoming or dropped.
func (tx *Tx) checkCopyWritable() error {
	if c := tx.ns.copy.Load(); c != nil && tx.opts.Admission == nil && !tx.opts.anyCopy {
		return c.CheckWritable()
	}
	return nil
}
