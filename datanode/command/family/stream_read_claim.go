package family

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
)

// XREADGROUP with CLAIM returns the pending entries that have been idle long enough, longest first, before any new
// entries. Pending lists are stored in the order of their ids, without an index by delivery time. So each call scans
// the list, and sorts what it finds.

const (
	// claimScanMax is the number of pending entries that one XREADGROUP examines, shared equally among its keys. Entries
	// further on are claimed once those before them are acknowledged.
	claimScanMax = 100_000
	// claimPollMS is the shortest time from a write until a blocked XREADGROUP checks a pending list that had nothing to wait for.
	claimPollMS = 100
	// idleEntryBytes is the memory of an idleEntry, with the spare capacity of its slice.
	idleEntryBytes = 64
)

// idleEntry is a pending entry that XREADGROUP can claim.
type idleEntry struct {
	id datatype.StreamID
	datatype.Pending
}

// parseClaim reads the argument of CLAIM, or replies with an error.
func (r *streamRead) parseClaim(c *Ctx, at int) (ok bool) {
	r.minIdle, ok = datatype.ParseInt(c.Args[at])
	switch {
	case !r.grouped:
		c.fail("ERR The CLAIM option is only supported by XREADGROUP. You called XREAD instead.")
	case !ok:
		c.fail("ERR min-idle-time is not an integer or out of range")
	case r.minIdle < 0:
		c.fail("ERR min-idle-time must be a positive integer")
	default:
		// An entry that is delivered from now on can't be claimed before minIdle has passed.
		r.claims, r.nextClaim = true, milliseconds(max(r.minIdle, claimPollMS))
		return true
	}
	return false
}

// claimable returns the pending entries that the call can claim in one stream, up to its COUNT. It lowers r.nextClaim
// to the time at which the next of the other entries will be idle long enough.
func (r *streamRead) claimable(c *Ctx, s *datatype.Stream, g *datatype.Group) []idleEntry {
	if !r.claims || s.Len() == 0 {
		return nil
	}
	var idle []idleEntry
	left := min(g.Pending, uint64(max(claimScanMax/len(r.keys), 1)))
	// A scan of the whole list runs backwards and ends at the oldest entry, to avoid the tombstones before that entry.
	g.EachPending(s.First, s.Last, left == g.Pending, func(id datatype.StreamID, p datatype.Pending) bool {
		if wait := r.minIdle - p.IdleMS(c.Tx.StartTime()); wait > 0 {
			r.nextClaim = min(r.nextClaim, milliseconds(wait))
			r.claimDue = true
		} else {
			c.Tx.ChargeWorking(idleEntryBytes)
			idle = append(idle, idleEntry{id, p})
		}
		left--
		return left > 0
	})
	slices.SortFunc(idle, func(a, b idleEntry) int { return cmp.Or(cmp.Compare(a.DeliveredMS, b.DeliveredMS), a.id.Compare(b.id)) })
	found := idle[:0]
	for _, e := range idle {
		if s.Has(e.id) { // As in Redis, a deleted entry stays pending, but can't be claimed.
			if found = append(found, e); int64(len(found)) == r.count {
				break
			}
		}
	}
	return found
}

// writeGroupEntry writes an entry of XREADGROUP's reply. With CLAIM, the entry's idle time and earlier deliveries follow.
func (r *streamRead) writeGroupEntry(c *Ctx, id datatype.StreamID, f datatype.Fields, idleMS int64, deliveries uint64) {
	if !r.claims {
		c.Out.streamEntry(id, f)
		return
	}
	c.Out.Array(4)
	c.Out.idAndFields(id, f)
	c.Out.Int(idleMS)
	c.Out.Int(int64(deliveries))
}
