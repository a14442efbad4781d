package family

import (
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
)

const (
	errClaimIdle    = Error("ERR Invalid min-idle-time argument for XCLAIM")
	errClaimIDLE    = Error("ERR Invalid IDLE option argument for XCLAIM")
	errClaimTIME    = Error("ERR Invalid TIME option argument for XCLAIM")
	errClaimRetries = Error("ERR Invalid RETRYCOUNT option argument for XCLAIM")
	errAutoIdle     = Error("ERR Invalid min-idle-time argument for XAUTOCLAIM")
	errAutoCount    = Error("ERR COUNT must be > 0")
)

// claim holds the state that XCLAIM and XAUTOCLAIM need to claim entries.
type claim struct {
	s        *datatype.Stream
	g        *datatype.Group
	consumer *datatype.Consumer
	minIdle  int64
	at       uint64 // The delivery time to record, in Unix milliseconds.
	retries  int64  // The delivery count to record, or -1 to derive it from the old count.
	justID   bool
}

// assignAndReply assigns an entry to the consumer's pending list, and writes it to the reply. old is nil if the entry wasn't
// pending.
func (o *claim) assignAndReply(c *Ctx, id datatype.StreamID, old *datatype.Pending, f datatype.Fields) {
	p := datatype.Pending{Count: 1}
	if old != nil {
		p = *old
	}
	count := p.Count
	switch {
	case o.retries >= 0:
		count = uint64(o.retries)
	case !o.justID:
		count = p.NextDeliveryCount()
	}
	if o.justID {
		c.Out.streamID(id)
	} else {
		c.Out.streamEntry(id, f)
	}
	o.g.RecordDelivery(id, o.consumer, old, o.at, count)
	o.consumer.MarkActive()
}

// claimOptions holds the arguments of XCLAIM after the ids.
type claimOptions struct {
	ids       int // Number of ids, which start at Args[5].
	delivered int64
	timed     bool
	retries   int64
	force     bool
	justID    bool
	last      datatype.StreamID
}

func (o *claimOptions) parse(c *Ctx) (ok bool) {
	i := 5
	for ; i < len(c.Args); i++ {
		if _, ok := datatype.ParseExactStreamID(c.Args[i], 0); !ok {
			break
		}
	}
	o.ids, o.retries = i-5, -1
	number := func(e Error) (n int64) {
		if i++; i < len(c.Args) {
			n, ok = c.parseIntAtLeast(i, math.MinInt64, e)
		}
		return n
	}
	for ; i < len(c.Args); i++ {
		arg, more := c.Args[i], i+1 < len(c.Args)
		switch ok = true; {
		case is(arg, "FORCE"):
			o.force = true
		case is(arg, "JUSTID"):
			o.justID = true
		case more && is(arg, "IDLE"):
			o.delivered, o.timed = c.Tx.StartTime()-number(errClaimIDLE), true
		case more && is(arg, "TIME"):
			o.delivered, o.timed = number(errClaimTIME), true
		case more && is(arg, "RETRYCOUNT"):
			o.retries = number(errClaimRetries)
		case more && is(arg, "LASTID"):
			i++
			o.last, ok = c.parseExactID(i)
		default:
			c.Out.Error("ERR Unrecognized XCLAIM option '" + cText(arg) + "'")
			return false
		}
		if !ok {
			return false
		}
	}
	if now := c.Tx.StartTime(); !o.timed || o.delivered < 0 || o.delivered > now {
		o.delivered = now
	}
	return true
}

func xclaimCommand(c *Ctx, w *dataCall) {
	s, ok := openStream(c, w.spaceWithHitStats(c), c.Args[1])
	if !ok {
		return
	}
	g, ok := s.Group(c.Args[2])
	if !ok {
		c.failNoGroup()
		return
	}
	minIdle, ok := c.parseIntAtLeast(4, math.MinInt64, errClaimIdle)
	if !ok {
		return
	}
	var o claimOptions
	if !o.parse(c) {
		return
	}
	forced := int64(0)
	if o.force {
		forced = int64(o.ids)
	}
	if !c.checkGroupQuota(&s, g, c.Args[3], forced) {
		return
	}
	if g.Last.Less(o.last) {
		g.SetLastDelivered(o.last, g.EntriesRead())
	}
	cl := claim{s: &s, g: g, consumer: seenConsumer(g, c.Args[3]), minIdle: minIdle, at: uint64(o.delivered), retries: o.retries, justID: o.justID}
	start, n := c.Out.Len(), 0
	for _, arg := range c.Args[5 : 5+o.ids] {
		id, _ := datatype.ParseExactStreamID(arg, 0)
		n += int(bit(cl.claimOne(c, id, o.force)))
	}
	c.Out.insertArray(start, n)
	g.Save()
	s.Save()
}

// claimOne claims an entry if it qualifies, and reports whether it did. An entry that was deleted from the stream is removed
// from the pending list.
func (o *claim) claimOne(c *Ctx, id datatype.StreamID, force bool) bool {
	p, pending := o.g.PendingEntry(id)
	f, there := o.s.Get(id)
	switch {
	case !there:
		if pending {
			o.g.Acknowledge(id, p)
		}
		return false
	case !pending && force:
		o.assignAndReply(c, id, nil, f)
		return true
	case !pending || p.IdleMS(c.Tx.StartTime()) < o.minIdle:
		return false
	}
	o.assignAndReply(c, id, &p, f)
	return true
}

// autoClaimDefault is the default COUNT of XAUTOCLAIM, which examines up to autoClaimScanFactor times COUNT pending
// entries.
const (
	autoClaimDefault    = 100
	autoClaimScanFactor = 10
)

func xautoclaimCommand(c *Ctx, w *dataCall) {
	s, err := w.spaceWithHitStats(c).Stream(c.Args[1])
	minIdle, ok := c.parseIntAtLeast(4, math.MinInt64, errAutoIdle)
	if !ok {
		return
	}
	from, ok := c.parseRangeStart(5)
	if !ok {
		return
	}
	count, justID := int64(autoClaimDefault), false
	for i := 6; i < len(c.Args); i++ {
		switch {
		case is(c.Args[i], "COUNT") && i+1 < len(c.Args):
			i++
			if count, ok = c.parseIntAtLeast(i, 1, errAutoCount); !ok {
				return
			}
			if count > math.MaxInt64/autoClaimUnit {
				c.fail(errAutoCount)
				return
			}
		case is(c.Args[i], "JUSTID"):
			justID = true
		default:
			c.fail(ErrSyntax)
			return
		}
	}
	if err != nil {
		c.Fail(err)
		return
	}
	g, ok := s.Group(c.Args[2])
	if !ok {
		c.failNoGroup()
		return
	}
	if err := s.CheckDeliverySize(min(uint64(count), g.Pending)); err != nil {
		c.Fail(err)
		return
	}
	if !c.checkGroupQuota(&s, g, c.Args[3], 0) {
		return
	}
	cl := claim{s: &s, g: g, consumer: seenConsumer(g, c.Args[3]), minIdle: minIdle, at: uint64(c.Tx.StartTime()), retries: -1, justID: justID}
	cl.claimIdle(c, w, from, count)
	g.Save()
	s.Save()
}

// autoClaimUnit is the size of a stream id. Redis divides the largest integer by it to get the maximum COUNT.
const autoClaimUnit = 16

// claimIdle claims up to count pending entries that have been idle long enough, starting at the id from.
func (o *claim) claimIdle(c *Ctx, w *dataCall, from datatype.StreamID, count int64) {
	scans := count * autoClaimScanFactor
	if count > math.MaxInt64/autoClaimScanFactor {
		scans = math.MaxInt64
	}
	now := c.Tx.StartTime()
	var next datatype.StreamID
	c.Out.Array(3)
	start, n := c.Out.Len(), 0
	o.g.EachPending(from, datatype.MaxStreamID, false, func(id datatype.StreamID, p datatype.Pending) bool {
		if scans == 0 || count == 0 || c.Out.Overflowed() {
			next = id
			return false
		}
		scans--
		f, there := o.s.Get(id)
		switch {
		case !there:
			o.g.Acknowledge(id, p)
			w.found.add(id.AppendText(nil))
			count--
		case p.IdleMS(now) >= o.minIdle:
			o.assignAndReply(c, id, &p, f)
			n++
			count--
		}
		return true
	})
	c.Out.insertArray(start, n)
	end := c.Out.Len()
	c.Out.streamID(next)
	c.Out.MoveTailBefore(start, end)
	c.Out.Array(w.found.len())
	c.Out.bulkStrings(&w.found)
}
