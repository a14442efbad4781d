package datatype

import "math"

// A trim with the policy Acked steps over pending entries, and the next trim has to step over them again. If every XADD
// did that, its time would grow with the number of pending entries. So beside many of them, an approximate trim of XADD
// usually stops at the first few, and only occasionally walks past all. The acknowledged entries behind them stay until
// then, which makes the stream longer by about one entry for every walkShare pending ones.
const (
	walkAlwaysMax = 1000 // The number of pending entries up to which every trim walks past them.
	walkShare     = 100  // The average number of pending entries that an XADD steps over.
)

// A trim looks up entries in the pending lists one by one, until it has made shortTrimChecks checks or has met
// shortTrimSkips pending entries. Then it reads these lists in order. That isn't worth it for a few entries, because it
// steps over the tombstones of all acknowledged ones.
const shortTrimChecks, shortTrimSkips = 1000, 16

// pendingBatch is the number of IDs that a pendingCursor reads at once.
const pendingBatch = 256

// pendingCursor answers lookups of ascending IDs in one group's pending list.
type pendingCursor struct {
	batch []StreamID
	at    int
	whole bool // No pending entry follows the batch.
}

func (c *pendingCursor) has(g *Group, id StreamID) bool {
	for c.at < len(c.batch) && c.batch[c.at].Less(id) {
		c.at++
	}
	if c.at == len(c.batch) && !c.whole {
		if c.batch == nil {
			size := int(min(g.Pending+1, pendingBatch))
			g.s.Tx.ChargeWorking(size * streamIDSize)
			c.batch = make([]StreamID, 0, size)
		}
		c.batch, c.at = c.batch[:0], 0
		g.EachPending(id, g.top, false, func(id StreamID, _ Pending) bool {
			c.batch = append(c.batch, id)
			return len(c.batch) < cap(c.batch)
		})
		c.whole = len(c.batch) < cap(c.batch)
	}
	return c.at < len(c.batch) && c.batch[c.at] == id
}

// firstPending returns the lowest pending ID of all groups from the stream's first entry on, or MaxStreamID.
func (d *Deleter) firstPending() StreamID {
	first := MaxStreamID
	for _, g := range d.groups {
		g.EachPending(d.s.First, first, false, func(id StreamID, _ Pending) bool {
			first = id
			return false
		})
	}
	return first
}

// shouldScanPastPending reports whether a trim steps over any number of pending entries.
func (d *Deleter) shouldScanPastPending(t Trim) bool {
	var pending uint64
	for _, g := range d.groups {
		pending += g.Pending
	}
	if !t.Approx || !t.Recurring || pending <= walkAlwaysMax {
		return true
	}
	interval := pending / walkShare
	if t.Limit != 0 { // A walk must be able to remove what was added since the last one.
		interval = min(interval, max(t.Limit/2, 1))
	}
	// Multiples of the golden ratio are spread evenly, also if only every n-th XADD trims, or if the interval changes.
	return d.s.Added*0x9e3779b97f4a7c15 <= math.MaxUint64/interval
}

// trimAcked removes up to most of the oldest entries that t selects and no group refers to, and returns their number.
// It steps over pending entries, so the entries that go need not be adjacent.
func (d *Deleter) trimAcked(t Trim, most uint64) uint64 {
	s := d.s
	var firstPending StreamID // The entries before it need no check. It stays zero in a short trim.
	var front uint64          // Number of entries that go before the first one that stays.
	var others []StreamID     // Entries that go after it.
	skipped, walks := 0, d.shouldScanPastPending(t)
	s.eachRow(StreamID{}, d.read, false, func(id StreamID, _ []byte) bool {
		if !t.ByLength && !id.Less(t.Before) || !walks && skipped >= shortTrimSkips {
			return false
		}
		if d.ahead == nil && (d.checks > shortTrimChecks || skipped >= shortTrimSkips) {
			firstPending, d.ahead = d.firstPending(), make([]pendingCursor, len(d.groups))
		}
		switch {
		case t.Approx && d.checks+len(d.groups) > ReferenceChecksMax:
			return false // An approximate trim may leave entries, so it need not be refused.
		case !id.Less(firstPending) && d.isPending(id):
			skipped++
		case skipped > 0:
			s.Tx.ChargeWorking(streamIDSize)
			others = append(others, id)
		default:
			front++
		}
		return front+uint64(len(others)) < most
	})
	s.applyTrim(s.planTrimFromFront(front, t))
	for _, id := range others {
		s.remove(id)
	}
	return front + uint64(len(others))
}
