package datatype

import (
	"bytes"
	"fmt"

	"github.com/atolldb/atoll/datanode/store"
)

// RefPolicy says how the deletion of a stream entry treats the consumer groups that refer to it. A group refers to the
// entries in its pending list, and to those that it has not read yet.
type RefPolicy uint8

const (
	KeepRef RefPolicy = iota // The entry is deleted, and stays in the pending lists.
	DelRef                   // The entry is deleted from the stream and from all pending lists.
	Acked                    // The entry is deleted only if no group refers to it.
)

// ReferenceChecksMax is the number of groups and pending entries that one command may examine for DelRef or Acked.
// There is no index from an entry to the groups that refer to it, so the work is the number of entries times the number
// of groups that have pending entries.
const ReferenceChecksMax = 1_000_000

// groupMemory is the approximate memory of a loaded Group without its name, and referenceMemory that of a reference, in
// bytes.
const groupMemory, referenceMemory = 320, 64

// Deleter deletes entries of one stream according to a RefPolicy. When done, call Deleter.Save and then Stream.Save.
// Beyond ReferenceChecksMax, its methods panic with a store.Refusal, so that the command changes nothing.
type Deleter struct {
	s      *Stream
	policy RefPolicy
	groups []*Group // The groups that have pending entries.
	read   StreamID // Every group has read up to this ID.
	checks int
	// ahead has an element for each of groups, once a trim has begun to read their pending lists in order.
	ahead []pendingCursor
}

// NewDeleter returns a Deleter for the stream. opened is a group that the caller has opened and may modify, or nil.
func (s *Stream) NewDeleter(policy RefPolicy, opened *Group) *Deleter {
	d := &Deleter{s: s, policy: policy, read: MaxStreamID}
	if policy == KeepRef {
		return d
	}
	s.EachGroup(func(g *Group) bool {
		d.chargeReferenceCheck()
		if g.Last.Less(d.read) {
			d.read = g.Last
		}
		switch {
		case opened != nil && g.number == opened.number:
			d.groups = append(d.groups, opened)
		case g.Pending > 0:
			s.Tx.ChargeWorking(groupMemory + len(g.name))
			g.name = bytes.Clone(g.name)
			d.groups = append(d.groups, g)
		}
		return true
	})
	return d
}

// chargeReferenceCheck counts one examined group or pending entry.
func (d *Deleter) chargeReferenceCheck() {
	if d.checks++; d.checks > ReferenceChecksMax {
		panic(store.Refusal{Err: fmt.Errorf("%w: DELREF and ACKED may check at most %d consumer group references in one command", store.ErrTooLarge, ReferenceChecksMax)})
	}
}

// Delete removes an entry. kept reports that the policy Acked has prevented it. As in Redis, the policy also applies
// to an ID that is not in the stream.
func (d *Deleter) Delete(id StreamID) (deleted, kept bool) {
	switch d.policy {
	case Acked:
		if d.read.Less(id) || d.isPending(id) {
			return false, true
		}
	case DelRef:
		for _, g := range d.groups {
			d.chargeReferenceCheck()
			if p, ok := g.PendingEntry(id); ok {
				g.Acknowledge(id, p)
			}
		}
	}
	return d.s.Delete(id), false
}

// isPending reports whether an ID is in the pending list of any group.
func (d *Deleter) isPending(id StreamID) bool {
	for i, g := range d.groups {
		d.chargeReferenceCheck()
		if d.ahead != nil {
			if d.ahead[i].has(g, id) {
				return true
			}
		} else if _, ok := g.PendingEntry(id); ok {
			return true
		}
	}
	return false
}

// Save writes the groups that have changed.
func (d *Deleter) Save() {
	for _, g := range d.groups {
		g.Save()
	}
}

// dropReferences removes the entries that c is about to cut from all pending lists. As in Redis, the IDs of entries
// that were deleted earlier stay pending.
func (d *Deleter) dropReferences(c cut) {
	s, last := d.s, d.s.Last
	if c.n < s.row.Count {
		last, _ = c.first.Prev()
	}
	type reference struct {
		g  *Group
		id StreamID
		p  Pending
	}
	var found []reference // Writing comes last, because every scan examines all that the transaction has written.
	for _, g := range d.groups {
		g.EachPending(s.First, last, false, func(id StreamID, p Pending) bool {
			if d.chargeReferenceCheck(); s.Has(id) {
				s.Tx.ChargeWorking(referenceMemory)
				found = append(found, reference{g, id, p})
			}
			return true
		})
	}
	for _, r := range found {
		r.g.Acknowledge(r.id, r.p)
	}
}
