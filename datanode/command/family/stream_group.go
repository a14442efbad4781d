package family

import (
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

func streamGroupSpecs() []Spec {
	return []Spec{
		{Name: "xack", Arity: -4, Flags: flagsWriteFast, Keys: At("1 RW update"), Since: "5.0.0", Summary: "Acknowledges entries, which removes them from a group's pending list.", Run: onData(xackCommand)},
		{Name: "xackdel", Arity: -6, Flags: flagsWriteFast, Keys: At("1 RW update delete"), Since: "8.2.0", Summary: "Acknowledges entries and deletes them from the stream.", Run: onData(xackdelCommand)},
		{Name: "xautoclaim", Arity: -6, Flags: flagsWriteFast, Keys: At("1 RW delete"), Names: At("3"), Since: "6.2.0", Summary: "Transfers entries that have been pending for too long to a consumer.", Run: onData(xautoclaimCommand)},
		{Name: "xclaim", Arity: -6, Flags: flagsWriteFast, Keys: At("1 RW update"), Names: At("3"), Since: "5.0.0", Summary: "Transfers pending entries to a consumer, by id.", Run: onData(xclaimCommand)},
		{Name: "xgroup", Arity: -2, Traits: TraitAPI, Since: "5.0.0", Summary: "Subcommands that change consumer groups.", Subs: []Spec{
			{Name: "create", Arity: -5, Flags: flagsGrow, Keys: At("2 RW insert"), Names: At("3"), Since: "5.0.0", Summary: "Adds a consumer group to a stream, and optionally creates the stream.", Run: onData(xgroupCreateCommand)},
			{Name: "createconsumer", Arity: 5, Flags: flagsGrow, Keys: At("2 RW insert"), Names: At("3..4"), Since: "6.2.0", Summary: "Adds a consumer to a group.", Run: onData(xgroupCreateconsumerCommand), Unsent: createconsumerUnsent},
			{Name: "delconsumer", Arity: 5, Flags: flagsWrite, Keys: At("2 RW delete"), Since: "5.0.0", Summary: "Removes a consumer and discards its pending entries.", Run: onData(xgroupDelconsumerCommand)},
			{Name: "destroy", Arity: 4, Flags: flagsWrite, Keys: At("2 RW delete"), Since: "5.0.0", Summary: "Removes a group with its consumers.", Run: onData(xgroupDestroyCommand)},
			Help("5.0.0"),
			{Name: "setid", Arity: -5, Flags: flagsWrite, Keys: At("2 RW update"), Since: "5.0.0", Summary: "Sets the id after which a group continues to read.", Run: onData(xgroupSetidCommand)},
		}},
		{Name: "xnack", Arity: -7, Flags: flagsWriteFast, Keys: At("1 RW update"), Since: "8.8.0", Summary: "Releases pending entries, so that any consumer can claim them at once.", Run: onData(xnackCommand)},
		{Name: "xpending", Arity: -3, Traits: TraitVolatile, Flags: flagsRead, Keys: At("1 RO access"), Since: "5.0.0", Summary: "Reports the entries that a group has read but not acknowledged.", Run: onData(xpendingCommand)},
		{Name: "xreadgroup", Arity: -7, Flags: flagsWrite | FlagBlocking, Keys: At("STREAMS>4..-1/2 RO access").WithFinder(streamKeys), Names: At("GROUP>1..2"), Since: "5.0.0", Summary: "Reads a group's new entries or a consumer's pending entries, and optionally blocks.", Run: onData(xreadgroupCommand), Waits: streamsWait},
	}
}

const (
	errGroupKey  = Error("ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.")
	errGroupBusy = Error("BUSYGROUP Consumer Group name already exists")
	errGroupRead = Error("ERR value for ENTRIESREAD must be positive or -1")
)

// failNoGroup replies that the key or the consumer group doesn't exist.
func (c *Ctx) failNoGroup() {
	c.Out.Error("NOGROUP No such key '" + cText(c.Args[1]) + "' or consumer group '" + cText(c.Args[2]) + "'")
}

// failSubcommandNoGroup replies to a subcommand of XGROUP or XINFO that the consumer group doesn't exist.
func (c *Ctx) failSubcommandNoGroup() {
	c.Out.Error("NOGROUP No such consumer group '" + cText(c.Args[3]) + "' for key name '" + cText(c.Args[2]) + "'")
}

// FailUnknownSubcommand replies that the subcommand of container is unknown, or has the wrong number of arguments.
func (c *Ctx) FailUnknownSubcommand(container string) {
	c.Out.Error("ERR unknown subcommand or wrong number of arguments for '" + cText(c.Args[1]) + "'. Try " + container + " HELP.")
}

// groupOptions holds the options of XGROUP CREATE and XGROUP SETID.
type groupOptions struct {
	make bool
	read int64
}

func (o *groupOptions) parse(c *Ctx, create bool) bool {
	o.read = datatype.ReadUnknown
	for i := 5; i < len(c.Args); i++ {
		switch {
		case create && is(c.Args[i], "MKSTREAM"):
			o.make = true
		case is(c.Args[i], "ENTRIESREAD") && i+1 < len(c.Args):
			i++
			var ok bool
			if o.read, ok = c.parseIntInRange(i, datatype.ReadUnknown, math.MaxInt64, errGroupRead); !ok {
				return false
			}
		default:
			c.FailUnknownSubcommand("XGROUP")
			return false
		}
	}
	return true
}

// entriesRead returns the group's entries-read counter, which can't exceed the number of entries ever added to s.
func (o *groupOptions) entriesRead(s *datatype.Stream) int64 { return min(o.read, int64(s.Added)) }

// openGroup opens the stream and the group that an XGROUP subcommand names, or replies with an error if either is
// missing.
func openGroup(c *Ctx, w *dataCall) (*datatype.Stream, *datatype.Group, bool) {
	s, ok := openStream(c, w.Space, c.Args[2])
	if !ok {
		return nil, nil, false
	}
	if !s.KeyExists() {
		c.fail(errGroupKey)
		return nil, nil, false
	}
	g, ok := s.Group(c.Args[3])
	if !ok {
		c.failSubcommandNoGroup()
	}
	return &s, g, ok // The group points to s, so s must not be copied.
}

func xgroupCreateCommand(c *Ctx, w *dataCall) {
	var o groupOptions
	if !o.parse(c, true) {
		return
	}
	s, ok := openStream(c, w.Space, c.Args[2])
	if !ok {
		return
	}
	if !s.KeyExists() && !o.make {
		c.fail(errGroupKey)
		return
	}
	last := s.Last
	if cText(c.Args[4]) != "$" {
		if last, ok = c.parseExactID(4); !ok {
			return
		}
	}
	if _, ok := s.Group(c.Args[3]); ok {
		c.fail(errGroupBusy)
		return
	}
	s.Create()
	s.CreateGroup(c.Args[3], last, o.entriesRead(&s)).Save()
	s.Save()
	w.Notify("xgroup-create", c.Args[2])
	c.Out.OK()
}

func xgroupSetidCommand(c *Ctx, w *dataCall) {
	var o groupOptions
	if !o.parse(c, false) {
		return
	}
	s, g, ok := openGroup(c, w)
	if !ok {
		return
	}
	last := s.Last
	if cText(c.Args[4]) != "$" {
		if last, ok = datatype.ParseStreamID(c.Args[4], 0); !ok {
			c.fail(errStreamID)
			return
		}
	}
	g.SetLastDelivered(last, o.entriesRead(s))
	g.Save()
	s.Save()
	w.Notify("xgroup-setid", c.Args[2])
	c.Out.OK()
}

func xgroupDestroyCommand(c *Ctx, w *dataCall) {
	s, ok := openStream(c, w.Space, c.Args[2])
	switch {
	case !ok:
	case !s.KeyExists():
		c.fail(errGroupKey)
	default:
		g, ok := s.Group(c.Args[3])
		if ok {
			s.DestroyGroup(g)
			s.Save()
			w.Notify("xgroup-destroy", c.Args[2])
		}
		c.Out.Int(bit(ok))
	}
}

// createconsumerUnsent counts the consumer's name a second time for the quota check, because the name is stored in two
// rows.
func createconsumerUnsent(_ *store.Tx, _ int, args [][]byte) (keys, bytes int64) {
	return 0, int64(len(args[4]))
}

func xgroupCreateconsumerCommand(c *Ctx, w *dataCall) {
	s, g, ok := openGroup(c, w)
	if !ok {
		return
	}
	_, there := g.Consumer(c.Args[4])
	if !there {
		g.CreateConsumer(c.Args[4])
		g.Save()
		s.Save()
	}
	c.Out.Int(bit(!there))
}

func xgroupDelconsumerCommand(c *Ctx, w *dataCall) {
	s, g, ok := openGroup(c, w)
	if !ok {
		return
	}
	consumer, ok := g.Consumer(c.Args[4])
	if !ok {
		c.Out.Int(0)
		return
	}
	pending := consumer.Pending
	if err := g.DeleteConsumer(consumer); err != nil {
		c.Fail(err)
		return
	}
	g.Save()
	s.Save()
	w.Notify("xgroup-delconsumer", c.Args[2])
	c.Out.Int(int64(pending))
}

func xackCommand(c *Ctx, w *dataCall) {
	s, ok := &w.stream, false
	defer func() { *s = datatype.Stream{} }()
	if *s, ok = openStream(c, w.spaceWithHitStats(c), c.Args[1]); !ok {
		return
	}
	g, ok := s.Group(c.Args[2])
	if !ok {
		c.Out.Int(0)
		return
	}
	if !c.checkExactIDs(c.Args[3:]) {
		return
	}
	var acknowledged int64
	for _, arg := range c.Args[3:] {
		id, _ := datatype.ParseExactStreamID(arg, 0)
		if p, ok := g.PendingEntry(id); ok {
			g.Acknowledge(id, p)
			acknowledged++
		}
	}
	g.Save()
	s.Save()
	c.Out.Int(acknowledged)
}

// xpendingArgs holds the arguments of XPENDING after the group.
type xpendingArgs struct {
	minIdle, count int64
	from, to       datatype.StreamID
	consumer       []byte
	ofConsumer     bool
}

// parse reads the arguments, or replies with an error.
func (q *xpendingArgs) parse(c *Ctx) (ok bool) {
	n, at := len(c.Args), 3
	if n < 6 || n > 9 {
		c.fail(ErrSyntax)
		return false
	}
	if is(c.Args[3], "IDLE") {
		if q.minIdle, ok = c.parseInt(4); !ok {
			return false
		}
		if n < 8 {
			c.fail(ErrSyntax)
			return false
		}
		at = 5
	}
	if q.count, ok = c.parseInt(at + 2); !ok {
		return false
	}
	if q.from, ok = c.parseRangeStart(at); !ok {
		return false
	}
	if q.to, ok = c.parseRangeEnd(at + 1); !ok {
		return false
	}
	if at+3 < n {
		q.consumer, q.ofConsumer = c.Args[at+3], true
	}
	return true
}

func xpendingCommand(c *Ctx, w *dataCall) {
	var q xpendingArgs
	if len(c.Args) != 3 && !q.parse(c) {
		return
	}
	s, ok := openStream(c, w.Space, c.Args[1])
	if !ok {
		return
	}
	g, ok := s.Group(c.Args[2])
	switch {
	case !ok:
		c.failNoGroup()
	case len(c.Args) == 3:
		pendingSummary(c, g)
	default:
		q.reply(c, g)
	}
}

func pendingSummary(c *Ctx, g *datatype.Group) {
	c.Out.Array(4)
	c.Out.Int(int64(g.Pending))
	if g.Pending == 0 {
		c.Out.Null()
		c.Out.Null()
		c.Out.NullArray()
		return
	}
	for _, reverse := range [...]bool{false, true} {
		g.EachPending(datatype.StreamID{}, datatype.MaxStreamID, reverse, func(id datatype.StreamID, _ datatype.Pending) bool {
			c.Out.streamID(id)
			return false
		})
	}
	start, n := c.Out.Len(), 0
	g.EachConsumer(func(consumer *datatype.Consumer) bool {
		if consumer.Pending > 0 {
			c.Out.Array(2)
			c.Out.Bulk(consumer.Name)
			c.Out.BulkInt(int64(consumer.Pending))
			n++
		}
		return !c.Out.Overflowed()
	})
	c.Out.insertArray(start, n)
}

func (q *xpendingArgs) reply(c *Ctx, g *datatype.Group) {
	start, n := c.Out.Len(), int64(0)
	write := func(id datatype.StreamID, p datatype.Pending) bool {
		idle := p.IdleMS(c.Tx.StartTime())
		if idle < q.minIdle {
			return true
		}
		owner := g.Owner(p).Name
		if p.DeliveredMS == 0 && string(owner) == datatype.ReleasedConsumer { // This is how Redis shows an entry after XNACK.
			owner, idle = []byte{}, -1
		}
		c.Out.Array(4)
		c.Out.streamID(id)
		c.Out.Bulk(owner)
		c.Out.Int(idle)
		c.Out.Int(int64(p.Count))
		n++
		return n < q.count && !c.Out.Overflowed()
	}
	switch {
	case q.count <= 0:
	case !q.ofConsumer:
		g.EachPending(q.from, q.to, false, write)
	default:
		if consumer, ok := g.Consumer(q.consumer); ok {
			consumer.EachPending(q.from, func(id datatype.StreamID) bool {
				if q.to.Less(id) {
					return false
				}
				p, _ := g.PendingEntry(id)
				return write(id, p)
			})
		}
	}
	c.Out.insertArray(start, int(n))
}
