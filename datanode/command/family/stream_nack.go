package family

import (
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
)

// nackOptions holds the arguments of XNACK after the group.
type nackOptions struct {
	silent  bool  // The last delivery doesn't count.
	retries int64 // The delivery count to record, or -1 to derive it from the old count.
	force   bool
	ids     [][]byte
}

// parse reads the arguments, or replies with an error.
func (o *nackOptions) parse(c *Ctx) (ok bool) {
	o.retries = -1
	switch mode := c.Args[3]; {
	case is(mode, "SILENT"):
		o.silent = true
	case is(mode, "FATAL"):
		o.retries = math.MaxInt64
	case !is(mode, "FAIL"):
		c.fail("ERR mode must be SILENT, FAIL, or FATAL")
		return false
	}
	for i := 4; i < len(c.Args); i++ {
		switch arg, more := c.Args[i], i+1 < len(c.Args); {
		case more && is(arg, "IDS"):
			o.ids, ok = c.parseIDList(i, "ERR numids must be a positive integer", "ERR number of IDs doesn't match numids")
			i += 1 + len(o.ids)
		case is(arg, "FORCE"):
			o.force, ok = true, true
		case more && is(arg, "RETRYCOUNT"):
			i++
			o.retries, ok = c.parseIntInRange(i, 0, math.MaxInt64, "ERR Invalid RETRYCOUNT value, must be >= 0")
		default:
			c.Out.Error("ERR Unrecognized XNACK option '" + cText(arg) + "'")
			return false
		}
		if !ok {
			return false
		}
	}
	if o.ids == nil {
		c.fail("ERR syntax error, expected IDS keyword")
		return false
	}
	return c.checkExactIDs(o.ids)
}

// xnackCommand takes pending entries from their consumers, so that any consumer can claim them at once. Redis leaves
// them without an owner. Here they belong to the consumer datatype.ReleasedConsumer.
func xnackCommand(c *Ctx, w *dataCall) {
	s, ok := openStream(c, w.Space, c.Args[1])
	if !ok {
		return
	}
	g, ok := s.Group(c.Args[2])
	if !ok {
		c.failNoGroup()
		return
	}
	var o nackOptions
	if !o.parse(c) || !c.checkGroupQuota(&s, g, []byte(datatype.ReleasedConsumer), bit(o.force)*int64(len(o.ids))) {
		return
	}
	var released int64
	for _, arg := range o.ids {
		id, _ := datatype.ParseExactStreamID(arg, 0)
		var old *datatype.Pending
		p, pending := g.PendingEntry(id)
		if pending {
			old = &p
		} else if !o.force || !s.Has(id) {
			continue
		}
		count := p.Count
		if o.retries >= 0 {
			count = uint64(o.retries)
		} else if o.silent && count > 0 {
			count--
		}
		g.RecordDelivery(id, g.EnsureReleasedConsumer(), old, 0, count)
		released++
	}
	g.Save()
	s.Save()
	c.Out.Int(released)
}
