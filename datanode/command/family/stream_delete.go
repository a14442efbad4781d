package family

import "github.com/atolldb/atoll/datanode/datatype"

// The results of XDELEX and XACKDEL for one id.
const (
	deleteNotFound   = -1
	deleteDone       = 1
	deleteReferenced = 2
)

// refOption is the option KEEPREF, DELREF or ACKED of a command that deletes stream entries.
type refOption struct {
	policy datatype.RefPolicy
	given  bool
}

// tryParse reports whether arg is such an option and the first of its kind, and if so records it.
func (o *refOption) tryParse(arg []byte) bool {
	switch {
	case o.given:
		return false
	case is(arg, "KEEPREF"):
		o.policy = datatype.KeepRef
	case is(arg, "DELREF"):
		o.policy = datatype.DelRef
	case is(arg, "ACKED"):
		o.policy = datatype.Acked
	default:
		return false
	}
	o.given = true
	return true
}

// parseIDList returns the ids of "IDS numids id [id ...]" at Args[at]. It replies with badCount if numids isn't a positive
// integer, and with tooFew if fewer arguments follow.
func (c *Ctx) parseIDList(at int, badCount, tooFew Error) ([][]byte, bool) {
	n, ok := c.parseIntAtLeast(at+1, 1, badCount)
	if !ok {
		return nil, false
	}
	if n > int64(len(c.Args)-at-2) {
		c.fail(tooFew)
		return nil, false
	}
	return c.Args[at+2:][:n], true
}

// deleteOptions holds the arguments of XDELEX after the key, and of XACKDEL after the group.
type deleteOptions struct {
	refOption
	ids [][]byte
}

// parse reads the arguments from Args[at] on, or replies with an error. It doesn't check the ids.
func (o *deleteOptions) parse(c *Ctx, at int) (ok bool) {
	for i := at; i < len(c.Args); i++ {
		switch {
		case o.tryParse(c.Args[i]):
		case is(c.Args[i], "IDS") && i+1 < len(c.Args):
			if o.ids, ok = c.parseIDList(i, "ERR Number of IDs must be a positive integer", "ERR The `numids` parameter must match the number of arguments"); !ok {
				return false
			}
			i += 1 + len(o.ids)
		default:
			c.fail(ErrSyntax)
			return false
		}
	}
	if o.ids == nil {
		c.fail("ERR IDS option is required")
	}
	return o.ids != nil
}

func xdelexCommand(c *Ctx, w *dataCall) {
	var o deleteOptions
	s, ok := openStream(c, w.Space, c.Args[1])
	switch {
	case !ok || !o.parse(c, 2):
	case !s.KeyExists():
		o.replyNoneFound(c)
	case c.checkExactIDs(o.ids):
		o.deleteAndReply(c, w, &s, nil)
	}
}

func xackdelCommand(c *Ctx, w *dataCall) {
	var o deleteOptions
	s, ok := openStream(c, w.spaceWithHitStats(c), c.Args[1])
	if !ok || !o.parse(c, 3) {
		return
	}
	if g, ok := s.Group(c.Args[2]); !ok {
		o.replyNoneFound(c)
	} else if c.checkExactIDs(o.ids) {
		o.deleteAndReply(c, w, &s, g)
	}
}

func (o *deleteOptions) replyNoneFound(c *Ctx) {
	c.Out.Array(len(o.ids))
	for range o.ids {
		c.Out.Int(deleteNotFound)
	}
}

// deleteAndReply deletes the entries, and replies with the result for each. If g isn't nil, it only deletes entries that are
// pending in that group, and acknowledges them first.
func (o *deleteOptions) deleteAndReply(c *Ctx, w *dataCall, s *datatype.Stream, g *datatype.Group) {
	d, before := s.NewDeleter(o.policy, g), s.Len()
	c.Out.Array(len(o.ids))
	for _, arg := range o.ids {
		id, _ := datatype.ParseExactStreamID(arg, 0)
		if g != nil {
			p, pending := g.PendingEntry(id)
			if !pending {
				c.Out.Int(deleteNotFound)
				continue
			}
			g.Acknowledge(id, p)
		}
		switch deleted, kept := d.Delete(id); {
		case kept:
			c.Out.Int(deleteReferenced)
		case deleted || g != nil:
			c.Out.Int(deleteDone)
		default:
			c.Out.Int(deleteNotFound)
		}
	}
	if g != nil {
		g.Save()
	}
	d.Save()
	s.Save()
	if s.Len() < before {
		w.Notify("xdel", c.Args[1])
	}
}
