package stats

import (
	"encoding/binary"
	"slices"
)

// Packed holds the Totals of an idle namespace in a few dozen bytes: the position and value of each number that isn't 0, as varints.
type Packed []byte

// numbers yields the addresses of all numbers in t, in a fixed order.
func (t *Totals) numbers(yield func(position uint64, number *uint64)) {
	position := uint64(0)
	each := func(numbers []uint64) {
		for i := range numbers {
			yield(position, &numbers[i])
			position++
		}
	}
	each(t.Of[:])
	each(t.Errors[:])
	for i := range t.Families {
		each(t.Families[i].buckets[:])
		yield(position, &t.Families[i].Nanos)
		position++
	}
}

func pack(t *Totals) Packed {
	packed := make([]byte, 0, 256)
	t.numbers(func(position uint64, number *uint64) {
		if *number != 0 {
			packed = binary.AppendUvarint(binary.AppendUvarint(packed, position), *number)
		}
	})
	return slices.Clone(packed)
}

// Totals returns the unpacked totals.
func (p Packed) Totals() *Totals {
	t := new(Totals)
	p.readTotals(t)
	return t
}

// readTotals stores the unpacked totals in t, which must be zero.
func (p Packed) readTotals(t *Totals) {
	t.numbers(func(position uint64, number *uint64) {
		if next, width := binary.Uvarint(p); width > 0 && next == position {
			value, valueWidth := binary.Uvarint(p[width:])
			*number = value
			p = p[width+valueWidth:]
		}
	})
}

// CanPack reports whether the namespace's Totals are all that it has counted.
func (ns *Namespace) CanPack() bool { return ns.byCommand.Load() == nil && ns.base.Load() == nil }

// Restore sets the counters of a new Namespace.
func (ns *Namespace) Restore(t *Totals) {
	for i, n := range t.Of {
		ns.counters[i].Store(n)
	}
	for i, n := range t.Errors {
		if n > 0 {
			loadOrCreate(&ns.errors)[i].Store(n)
		}
	}
	for i, durations := range t.Families {
		if durations == (Durations{}) {
			continue
		}
		times := new(familyTimes)
		for k, n := range durations.buckets {
			times.buckets[k].Store(n)
		}
		times.nanos.Store(durations.Nanos)
		ns.families[i].Store(times)
	}
}

// Pack returns the counts of an idle namespace, and keeps them in the node's totals. remove is as for RetireNamespace.
func (n *Node) Pack(ns *Namespace, remove func()) Packed {
	n.mu.Lock()
	defer n.mu.Unlock()
	remove()
	n.scratch = Totals{}
	ns.readTotals(&n.scratch)
	n.packed.Add(&n.scratch)
	return pack(&n.scratch)
}

// Unpack undoes Pack. It restores the counts in ns, and then calls insert, which must add ns to the sequence that was given to NewNode.
func (n *Node) Unpack(p Packed, ns *Namespace, insert func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.scratch = Totals{}
	p.readTotals(&n.scratch)
	ns.Restore(&n.scratch)
	n.packed.Subtract(&n.scratch)
	insert()
}

// PackedTotals returns the sum of all packed namespaces.
func (n *Node) PackedTotals() Totals {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.packed
}
