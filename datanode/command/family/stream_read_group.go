package family

import (
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
)

const (
	// groupEntriesMax limits the entries in a reply of XREADGROUP, whatever COUNT says. Each entry becomes pending, and
	// the transaction holds those rows in memory.
	groupEntriesMax = 100_000
	// XREADGROUP stops adding entries once its reply has reached 1/groupReplyShare of the client-memory setting.
	groupReplyShare = 8
	// alwaysFitsEntries is a number of entries whose delivery fits in a transaction even with the longest key.
	alwaysFitsEntries = 16
)

// countEntryAndCheckReplyFull counts an entry that was just written, and reports whether XREADGROUP's reply should end. Each key still gets at
// least one entry, or a client that reads its pending entries would conclude that there are none.
func (r *streamRead) countEntryAndCheckReplyFull(c *Ctx) bool {
	r.entries++
	return r.entries >= groupEntriesMax || int64(c.Out.Len()-r.start) >= c.Client.ReplyBytes()/groupReplyShare
}

// checkPendingEntriesFit reports whether the pending entries that the call would create fit in one transaction, or replies with an error.
// It runs before anything is written. It tries a cheap upper bound first, and only counts the entries if that bound is
// too large.
func (r *streamRead) checkPendingEntriesFit(c *Ctx, w *dataCall) bool {
	if !c.Bounded && len(r.keys) == 1 && r.count > 0 && r.count <= alwaysFitsEntries {
		return true
	}
	var sum uint64
	for i, key := range r.keys {
		if !c.mayReadKey(key) {
			continue
		}
		s, ok := openStream(c, w.Space, key)
		if !ok {
			return false
		}
		g, ok := s.Group(r.group)
		isNew := r.after[i] == newEntries
		if !ok {
			continue
		}
		if c.Bounded {
			more := uint64(0)
			if isNew && !r.noAck && s.HasAfter(g.Last) {
				more = 1
			}
			if more > 0 && r.claims && c.remainingGroupQuota(&s).pending < datatype.PendingBytes && len(r.claimable(c, &s, g)) > 0 {
				more = 0 // Claiming needs no space, and lets the consumer free some.
			}
			if !c.checkGroupQuota(&s, g, r.consumer, int64(more)) {
				return false
			}
		}
		if r.noAck && isNew && !r.claims {
			continue
		}
		n := g.Pending
		if isNew {
			n = uint64(s.Len())
		}
		if n = min(n, groupEntriesMax); r.count > 0 {
			n = min(n, uint64(r.count))
		}
		if s.CheckDeliverySize(sum+n) != nil && isNew {
			n = undelivered(&s, g, n)
			if r.claims {
				n += min(g.Pending, uint64(claimScanMax/len(r.keys)))
			}
		}
		sum += n
		if err := s.CheckDeliverySize(sum); err != nil {
			c.Fail(err)
			return false
		}
	}
	return true
}

// undelivered counts up to limit entries that a group has not delivered.
func undelivered(s *datatype.Stream, g *datatype.Group, limit uint64) (n uint64) {
	if from, ok := g.Last.Next(); ok {
		s.Each(from, datatype.MaxStreamID, false, func(datatype.StreamID, datatype.Fields) bool {
			n++
			return n < limit
		})
	}
	return n
}

// writeGroupEntries writes XREADGROUP's entries for one stream, and reports whether the stream belongs in the reply. When a
// consumer reads its own pending entries, the stream is always included, even without entries.
func (r *streamRead) writeGroupEntries(c *Ctx, s *datatype.Stream, after datatype.StreamID) bool {
	g, ok := s.Group(r.group)
	if !ok {
		return false
	}
	var claimed []idleEntry
	if after == newEntries {
		waits := r.blocks && !s.HasAfter(g.Last)
		// Every write to the stream retries its blocked readers. Unless XNACK has released an entry, they leave the scan
		// of the pending list to their timers.
		if !waits || !c.Served || r.claims && hasReleased(s, g) {
			claimed = r.claimable(c, s, g)
		}
		if waits && len(claimed) == 0 {
			return false // The command will block, so it must not write anything.
		}
	}
	consumer := seenConsumer(g, r.consumer)
	start, n := c.Out.Len(), 0
	if after == newEntries {
		n = r.deliver(c, s, g, consumer, claimed)
	} else {
		r.claims = false // Redis ignores CLAIM for this key and all that follow.
		n = r.redeliverPendingEntries(c, s, g, consumer, after)
	}
	g.Save()
	s.Save()
	c.Out.insertArray(start, n)
	return n > 0 || after != newEntries
}

// releasedChecksMax is the number of released entries that hasReleased looks up in the stream.
const releasedChecksMax = 100

// hasReleased reports whether the stream still has an entry that XNACK has released in the group. Deleted entries stay
// pending, so the search is bounded. An entry beyond the bound is left to the blocked readers' timers.
func hasReleased(s *datatype.Stream, g *datatype.Group) (found bool) {
	consumer, ok := g.Consumer([]byte(datatype.ReleasedConsumer))
	if !ok || consumer.Pending == 0 || s.Len() == 0 {
		return false
	}
	left := releasedChecksMax
	consumer.EachPending(s.First, func(id datatype.StreamID) bool {
		found = s.Has(id)
		left--
		return !found && left > 0
	})
	return found
}

// seenConsumer returns the named consumer and updates its seen time. Like Redis 7.2, it creates a missing consumer even
// if nothing will be delivered.
func seenConsumer(g *datatype.Group, name []byte) *datatype.Consumer {
	consumer, ok := g.Consumer(name)
	if !ok {
		return g.CreateConsumer(name)
	}
	consumer.MarkSeen()
	return consumer
}

// deliver writes the claimed entries and then those that the group has not delivered yet, and adds them to the
// consumer's pending list.
func (r *streamRead) deliver(c *Ctx, s *datatype.Stream, g *datatype.Group, consumer *datatype.Consumer, claimed []idleEntry) (n int) {
	now := uint64(c.Tx.StartTime())
	more := true
	for ; n < len(claimed) && more; n++ {
		e := &claimed[n]
		f, _ := s.Get(e.id)
		r.writeGroupEntry(c, e.id, f, e.IdleMS(c.Tx.StartTime()), e.Count)
		more = int64(n+1) != r.count && !r.countEntryAndCheckReplyFull(c) && !c.Out.Overflowed()
	}
	claimed = claimed[:n]
	most := int64(math.MaxInt64)
	if !r.noAck {
		most = c.remainingGroupQuota(s).pending / datatype.PendingBytes
	}
	ids := make([]datatype.StreamID, 0, alwaysFitsEntries)
	// Whatever the quota, the consumer gets one entry, because a group that can't read could never free space.
	if from, ok := g.Last.Next(); ok && more && (most > 0 || n == 0) {
		s.Each(from, datatype.MaxStreamID, false, func(id datatype.StreamID, f datatype.Fields) bool {
			r.writeGroupEntry(c, id, f, 0, 0)
			ids = append(ids, id)
			n++
			return int64(n) != r.count && int64(len(ids)) < most && !r.countEntryAndCheckReplyFull(c) && !c.Out.Overflowed()
		})
	}
	if c.Out.Overflowed() { // The client won't get the entries, so they must not become pending.
		return 0
	}
	for _, e := range claimed {
		g.RecordDelivery(e.id, consumer, &e.Pending, now, e.NextDeliveryCount())
		consumer.MarkActive()
	}
	for _, id := range ids {
		g.AdvanceLastDelivered(id)
		if r.noAck {
			continue
		}
		var old *datatype.Pending
		if p, ok := g.PendingEntry(id); ok { // XGROUP SETID has moved the group back, so the entry is already pending.
			old = &p
		}
		g.RecordDelivery(id, consumer, old, now, 1)
		consumer.MarkActive()
	}
	return n
}

// redeliverPendingEntries writes the consumer's pending entries after an id.
func (r *streamRead) redeliverPendingEntries(c *Ctx, s *datatype.Stream, g *datatype.Group, consumer *datatype.Consumer, after datatype.StreamID) (n int) {
	from, ok := after.Next()
	if !ok {
		return 0
	}
	now := uint64(c.Tx.StartTime())
	consumer.EachPending(from, func(id datatype.StreamID) bool {
		if f, ok := s.Get(id); ok {
			c.Out.streamEntry(id, f)
			p, _ := g.PendingEntry(id)
			g.RecordDelivery(id, consumer, &p, now, p.NextDeliveryCount())
		} else { // The entry was deleted from the stream.
			c.Out.Array(2)
			c.Out.streamID(id)
			c.Out.NullArray()
		}
		n++
		return int64(n) != r.count && !r.countEntryAndCheckReplyFull(c) && !c.Out.Overflowed()
	})
	return n
}
