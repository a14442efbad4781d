package store

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// A namespace that a move has touched has a sysCopy row, which holds a placement.Copy: a version byte, the phase, Move
// and SealedBy as varints, and the metadata's lineage ID. In version 2, which only the children of splits use, three more
// varints precede that ID: the namespace, first slot and last slot of Origin. The row is written only by exclusive
// transactions, so it doesn't change while a transaction holds the namespace's gate.
const copyVersion, copyVersionOrigin = 1, 2

func encodeCopy(c placement.Copy) []byte {
	b, numbers := []byte{copyVersion, byte(c.Phase)}, []uint64{c.Move, c.SealedBy}
	if o := c.Origin; o != (placement.Origin{}) {
		b[0] = copyVersionOrigin
		numbers = append(numbers, o.Namespace, uint64(o.Slots.First), uint64(o.Slots.Last))
	}
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return append(b, c.History...)
}

func decodeCopy(b []byte) (c placement.Copy, err error) {
	if len(b) > 2 && (b[0] == copyVersion || b[0] == copyVersionOrigin) && placement.Phase(b[1]) <= placement.Dropped {
		rest, valid := b[2:], true
		next := func() uint64 {
			n, width := binary.Uvarint(rest)
			rest, valid = rest[max(width, 0):], valid && width > 0
			return n
		}
		c = placement.Copy{Phase: placement.Phase(b[1]), Move: next(), SealedBy: next()}
		if b[0] == copyVersionOrigin {
			c.Origin = placement.Origin{Namespace: next(), Slots: hashslot.Range{First: int(next()), Last: int(next())}}
		}
		c.History = string(rest)
		if valid {
			return c, nil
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
		for _, ks := range n.keyspaces() {
			ks.scheduleBackgroundWork()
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
	if n := s.namespaces.find(namespace); n != nil {
		return n.CopyState()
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
