package datatype

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/atolldb/atoll/datanode/store"
)

// Pending is an entry that was delivered to a consumer, who has not acknowledged it.
type Pending struct {
	consumer    uint64
	DeliveredMS uint64
	Count       uint64 // of deliveries
	size        uint64 // of its row
}

func (p *Pending) fields() [3]*uint64 { return [...]*uint64{&p.consumer, &p.DeliveredMS, &p.Count} }

func readPending(b []byte) (p Pending, err error) {
	f := p.fields()
	err = readNumbers(b, f[:]...)
	p.size = pendingName + uint64(len(b))
	return p, err
}

// IdleMS is how long ago the entry was delivered last.
func (p *Pending) IdleMS(now int64) int64 { return max(now-int64(p.DeliveredMS), 0) }

// NextDeliveryCount returns the delivery count after one more delivery. It saturates at the count that XNACK FATAL sets.
func (p *Pending) NextDeliveryCount() uint64 { return min(p.Count, math.MaxInt64-1) + 1 }

func (g *Group) pendingRowName(id StreamID) []byte {
	return id.appendBigEndian(g.rowNamePrefix(pendingTag))
}

func (g *Group) consumerPendingRowName(consumer uint64, id StreamID) []byte {
	return id.appendBigEndian(binary.BigEndian.AppendUint64(g.rowNamePrefix(ownedTag), consumer))
}

// PendingEntry returns the group's pending entry with that ID.
func (g *Group) PendingEntry(id StreamID) (Pending, bool) {
	if g.GroupInfo.Pending == 0 || g.top.Less(id) {
		return Pending{}, false
	}
	value, ok := g.s.getSubRow(store.SubGroup, g.pendingRowName(id))
	if !ok {
		return Pending{}, false
	}
	p, err := readPending(value)
	check(err)
	return p, true
}

// Owner returns the consumer of a pending entry.
func (g *Group) Owner(p Pending) *Consumer { return g.consumerByNumber(p.consumer) }

// ReleasedConsumer names the consumer that owns the pending entries that XNACK has released. In Redis they have no
// owner, but here every pending entry needs one.
const ReleasedConsumer = "released"

// EnsureReleasedConsumer returns the consumer ReleasedConsumer, and creates it without a keyspace event if it is missing.
func (g *Group) EnsureReleasedConsumer() *Consumer {
	if g.released == nil {
		var ok bool
		if g.released, ok = g.Consumer([]byte(ReleasedConsumer)); !ok {
			g.released = g.addConsumer([]byte(ReleasedConsumer))
		}
	}
	return g.released
}

// Owns reports whether a pending entry is the consumer's.
func (c *Consumer) Owns(p Pending) bool { return c.number == p.consumer }

// RecordDelivery records that an entry is pending for a consumer. old is the entry's existing pending record, or nil.
func (g *Group) RecordDelivery(id StreamID, c *Consumer, old *Pending, deliveredMS, count uint64) {
	p := Pending{consumer: c.number, DeliveredMS: deliveredMS, Count: count}
	var size uint64
	if old != nil {
		size = old.size
	}
	f := p.fields()
	var b [3 * binary.MaxVarintLen64]byte
	g.putRow(g.pendingRowName(id), appendNumbers(b[:0], f[:]...), size)
	if old != nil && old.consumer == c.number {
		return
	}
	if old != nil {
		g.removeFromConsumer(id, *old)
	} else {
		g.GroupInfo.Pending++
		if g.top.Less(id) {
			g.top = id
		}
	}
	g.putRow(g.consumerPendingRowName(c.number, id), nil, 0)
	c.Pending++
	c.changed = true
}

// removeFromConsumer removes a pending entry from its consumer's index.
func (g *Group) removeFromConsumer(id StreamID, p Pending) {
	g.deleteRow(g.consumerPendingRowName(p.consumer, id), ownedName)
	c := g.consumerByNumber(p.consumer)
	c.Pending--
	c.changed = true
}

// Acknowledge removes an entry from the group's pending entries.
func (g *Group) Acknowledge(id StreamID, p Pending) {
	g.deleteRow(g.pendingRowName(id), p.size)
	g.removeFromConsumer(id, p)
	g.GroupInfo.Pending--
}

// EachPending calls fn for the pending entries in the inclusive range [from, to], until it returns false.
func (g *Group) EachPending(from, to StreamID, reverse bool, fn func(id StreamID, p Pending) bool) {
	if g.GroupInfo.Pending == 0 || to.Less(from) {
		return
	}
	prefix := appendMember(nil, g.number, pendingTag)
	n := len(prefix)
	lower, upper := from.appendBigEndian(prefix[:n:n]), append(to.appendBigEndian(prefix[:n:n]), 0)
	for name, value := range g.s.Tx.SubRows(g.s.DB, g.s.key, g.s.row.Version, store.SubGroup, store.Bounds{From: lower, To: upper, Reverse: reverse}) {
		p, err := readPending(value)
		check(err)
		if len(name) != pendingName {
			check(errCorrupt)
		}
		if !fn(streamIDOf(name[n:]), p) {
			return
		}
	}
}

// EachPending calls fn for the consumer's pending entries from the ID from on, until it returns false.
func (c *Consumer) EachPending(from StreamID, fn func(id StreamID) bool) {
	if c.Pending == 0 {
		return
	}
	prefix := binary.BigEndian.AppendUint64(appendMember(nil, c.g.number, ownedTag), c.number)
	n := len(prefix)
	lower, upper := from.appendBigEndian(prefix[:n:n]), append(MaxStreamID.appendBigEndian(prefix[:n:n]), 0)
	for name := range c.g.s.Tx.SubRows(c.g.s.DB, c.g.s.key, c.g.s.row.Version, store.SubGroup, store.Bounds{From: lower, To: upper}) {
		if len(name) != ownedName {
			check(errCorrupt)
		}
		if !fn(streamIDOf(name[n:])) {
			return
		}
	}
}

// PendingBytes is the approximate stored size of a pending entry: its own row, and its row in the consumer's index.
const PendingBytes = pendingName + ownedName + 10

// pendingRow is the approximate cost of one group row in a transaction's memory and log entry, not counting the key.
const pendingRow = 256

// checkTxSize returns store.ErrTooLarge if one transaction can't write that many rows for each of n entries.
func (s *Stream) checkTxSize(n, rows uint64) error {
	if size := rows * uint64(pendingRow+2*len(s.key)); n > store.MaxTxBytes/size {
		return fmt.Errorf("%w: the command would change %d pending entries of a stream", store.ErrTooLarge, n)
	}
	return nil
}

// CheckDeliverySize returns store.ErrTooLarge if one transaction can't deliver or claim n entries.
func (s *Stream) CheckDeliverySize(n uint64) error { return s.checkTxSize(n, 3) }

// AdvanceLastDelivered moves the group's last delivered ID forward to id, and updates its entries-read counter as Redis 8 does.
func (g *Group) AdvanceLastDelivered(id StreamID) {
	if !g.Last.Less(id) {
		return
	}
	switch {
	case g.EntriesRead() != ReadUnknown && !g.Last.Less(g.s.First) && !g.s.hasDeletionsFrom(g.Last):
		g.read++
	case g.s.Added > 0:
		g.read = uint64(g.s.entriesAddedThrough(id) + 1)
	}
	g.Last, g.changed = id, true
}

// hasDeletions reports whether XDEL may have deleted entries after the first.
func (s *Stream) hasDeletions() bool { return !s.MaxDeleted.IsZero() && !s.MaxDeleted.Less(s.First) }

// hasDeletionsFrom reports whether XDEL may have deleted an entry with an ID of at least id.
func (s *Stream) hasDeletionsFrom(id StreamID) bool {
	return s.row.Count > 0 && !s.MaxDeleted.IsZero() && !s.MaxDeleted.Less(id)
}

// entriesAddedThrough returns the number of entries ever added up to and including id, or ReadUnknown.
func (s *Stream) entriesAddedThrough(id StreamID) int64 {
	count, added := s.row.Count, s.Added
	at := id.Compare(s.Last)
	switch {
	case added == 0:
		return 0
	case count == 0 && at < 1:
		return int64(added)
	case at > 0, !id.IsZero() && id.Less(s.MaxDeleted):
		return ReadUnknown
	case at == 0:
		return int64(added)
	}
	if !s.hasDeletions() {
		switch id.Compare(s.First) {
		case -1:
			return int64(added - count)
		case 0:
			return int64(added - count + 1)
		}
	}
	return ReadUnknown
}

// Lag returns how many entries the group has not read yet, and false where that can't be told.
func (g *Group) Lag() (int64, bool) {
	s := g.s
	switch {
	case s.Added == 0 || s.row.Count == 0:
		return 0, true
	case g.Last.Less(s.First) && !s.hasDeletions(): // The group has read none of the remaining entries.
		return s.Len(), true
	}
	read := g.EntriesRead()
	if read == ReadUnknown || s.hasDeletionsFrom(g.Last) {
		if read = s.entriesAddedThrough(g.Last); read == ReadUnknown {
			return 0, false
		}
	}
	return int64(s.Added) - read, true
}

// ConsumerBytes returns the approximate stored size of a consumer with that name.
func ConsumerBytes(name []byte) int64 { return 2*int64(len(name)) + 50 }

// EntryAndGroupBytes returns the bytes that the stream's entries take, and those that its groups do.
func (s *Stream) EntryAndGroupBytes() (entries, groups uint64) {
	return s.row.Bytes - s.row.Groups, s.row.Groups
}
