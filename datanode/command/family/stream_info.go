package family

import "github.com/atolldb/atoll/datanode/datatype"

func xinfoSpecs() []Spec {
	return []Spec{
		{Name: "consumers", Arity: 4, Traits: TraitVolatile, Flags: flagsRead, Keys: At("2 RO access"), Since: "5.0.0", Summary: "Describes each consumer of a group.", Run: onData(xinfoConsumersCommand)},
		{Name: "groups", Arity: 3, Flags: flagsRead, Keys: At("2 RO access"), Since: "5.0.0", Summary: "Describes each consumer group of a stream.", Run: onData(xinfoGroupsCommand)},
		Help("5.0.0"),
		{Name: "stream", Arity: -3, Flags: flagsRead, Keys: At("2 RO access"), Since: "5.0.0", Summary: "Describes a stream, optionally with all its entries and groups.", Run: onData(xinfoStreamCommand)},
	}
}

// openInfo opens the stream that XINFO asks about, or replies with an error.
func openInfo(c *Ctx, w *dataCall) (datatype.Stream, bool) {
	s, ok := openStream(c, w.Space, c.Args[2])
	if ok && !s.KeyExists() {
		c.fail(errNoSuchKey)
		ok = false
	}
	return s, ok
}

// intField writes a map field's name and its integer value.
func (r *Reply) intField(name string, n int64) {
	r.BulkString(name)
	r.Int(n)
}

func (r *Reply) idField(name string, id datatype.StreamID) {
	r.BulkString(name)
	r.streamID(id)
}

// groupCounts writes a group's entries-read and lag fields.
func groupCounts(c *Ctx, g *datatype.Group) {
	c.Out.BulkString("entries-read")
	c.Out.intOrNull(g.EntriesRead(), g.EntriesRead() != datatype.ReadUnknown)
	c.Out.BulkString("lag")
	c.Out.intOrNull(g.Lag())
}

func xinfoGroupsCommand(c *Ctx, w *dataCall) {
	s, ok := openInfo(c, w)
	if !ok {
		return
	}
	c.Out.Array(int(s.Groups))
	s.EachGroup(func(g *datatype.Group) bool {
		c.Out.Map(6)
		c.Out.BulkString("name")
		c.Out.Bulk(g.Name())
		c.Out.intField("consumers", int64(g.Consumers))
		c.Out.intField("pending", int64(g.Pending))
		c.Out.idField("last-delivered-id", g.Last)
		groupCounts(c, g)
		return !c.Out.Overflowed()
	})
}

// xinfoConsumersCommand replies like Redis 7.2, which distinguishes a consumer's last attempt (idle) from its last
// successful read (inactive).
func xinfoConsumersCommand(c *Ctx, w *dataCall) {
	s, ok := openInfo(c, w)
	if !ok {
		return
	}
	g, ok := s.Group(c.Args[3])
	if !ok {
		c.failSubcommandNoGroup()
		return
	}
	now := c.Tx.StartTime()
	c.Out.Array(int(g.Consumers))
	g.EachConsumer(func(consumer *datatype.Consumer) bool {
		c.Out.Map(4)
		c.Out.BulkString("name")
		c.Out.Bulk(consumer.Name)
		c.Out.intField("pending", int64(consumer.Pending))
		c.Out.intField("idle", max(now-int64(consumer.SeenMS), 0))
		inactive := consumer.ActiveMS()
		if inactive >= 0 {
			inactive = max(now-inactive, 0)
		}
		c.Out.intField("inactive", inactive)
		return !c.Out.Overflowed()
	})
}

// fullDefault is the default COUNT of XINFO STREAM FULL.
const fullDefault = 10

func xinfoStreamCommand(c *Ctx, w *dataCall) {
	s, ok := openInfo(c, w)
	if !ok {
		return
	}
	full, count := len(c.Args) > 3, int64(fullDefault)
	if full {
		if n := len(c.Args); n != 4 && n != 6 || !is(c.Args[3], "FULL") || n == 6 && !is(c.Args[4], "COUNT") {
			c.FailUnknownSubcommand("XINFO")
			return
		}
		if len(c.Args) == 6 {
			if count, ok = c.parseInt(5); !ok {
				return
			}
			if count < 0 {
				count = fullDefault
			}
		}
	}
	if full {
		c.Out.Map(9)
	} else {
		c.Out.Map(10)
	}
	streamFigures(c, &s)
	if full {
		streamFull(c, &s, count)
		return
	}
	c.Out.intField("groups", int64(s.Groups))
	for _, reverse := range [...]bool{false, true} {
		if reverse {
			c.Out.BulkString("last-entry")
		} else {
			c.Out.BulkString("first-entry")
		}
		if entries(c, &s, datatype.StreamID{}, datatype.MaxStreamID, reverse, 1) == 0 {
			c.Out.Null()
		}
	}
}

// streamFigures writes the seven fields that XINFO STREAM has with and without FULL. Atoll has no radix tree, so it
// reports the smallest tree that Redis would need.
func streamFigures(c *Ctx, s *datatype.Stream) {
	nodes := (s.Len() + datatype.TrimStep - 1) / datatype.TrimStep
	c.Out.intField("length", s.Len())
	c.Out.intField("radix-tree-keys", nodes)
	c.Out.intField("radix-tree-nodes", nodes+1)
	c.Out.idField("last-generated-id", s.Last)
	c.Out.idField("max-deleted-entry-id", s.MaxDeleted)
	c.Out.intField("entries-added", int64(s.Added))
	c.Out.idField("recorded-first-entry-id", s.First)
}

// streamFull writes up to count entries of the stream and of each pending list, or all entries if count is 0.
func streamFull(c *Ctx, s *datatype.Stream, count int64) {
	c.Out.BulkString("entries")
	start := c.Out.Len()
	c.Out.insertArray(start, entries(c, s, datatype.StreamID{}, datatype.MaxStreamID, false, count))
	c.Out.BulkString("groups")
	c.Out.Array(int(s.Groups))
	s.EachGroup(func(g *datatype.Group) bool {
		c.Out.Map(7)
		c.Out.BulkString("name")
		c.Out.Bulk(g.Name())
		c.Out.idField("last-delivered-id", g.Last)
		groupCounts(c, g)
		c.Out.intField("pel-count", int64(g.Pending))
		c.Out.BulkString("pending")
		start, n := c.Out.Len(), int64(0)
		g.EachPending(datatype.StreamID{}, datatype.MaxStreamID, false, func(id datatype.StreamID, p datatype.Pending) bool {
			c.Out.Array(4)
			c.Out.streamID(id)
			c.Out.Bulk(g.Owner(p).Name)
			c.Out.Int(int64(p.DeliveredMS))
			c.Out.Int(int64(p.Count))
			n++
			return n != count && !c.Out.Overflowed()
		})
		c.Out.insertArray(start, int(n))
		c.Out.BulkString("consumers")
		c.Out.Array(int(g.Consumers))
		g.EachConsumer(func(consumer *datatype.Consumer) bool {
			consumerFull(c, g, consumer, count)
			return !c.Out.Overflowed()
		})
		return !c.Out.Overflowed()
	})
}

func consumerFull(c *Ctx, g *datatype.Group, consumer *datatype.Consumer, count int64) {
	c.Out.Map(5)
	c.Out.BulkString("name")
	c.Out.Bulk(consumer.Name)
	c.Out.intField("seen-time", int64(consumer.SeenMS))
	c.Out.intField("active-time", consumer.ActiveMS())
	c.Out.intField("pel-count", int64(consumer.Pending))
	c.Out.BulkString("pending")
	start, n := c.Out.Len(), int64(0)
	consumer.EachPending(datatype.StreamID{}, func(id datatype.StreamID) bool {
		p, _ := g.PendingEntry(id)
		c.Out.Array(3)
		c.Out.streamID(id)
		c.Out.Int(int64(p.DeliveredMS))
		c.Out.Int(int64(p.Count))
		n++
		return n != count && !c.Out.Overflowed()
	})
	c.Out.insertArray(start, int(n))
}
