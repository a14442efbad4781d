package family

import (
	"math"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// streamKeys finds the keys of XREAD and XREADGROUP, which are the first half of the arguments after STREAMS.
func streamKeys(args [][]byte, dst []int) []int {
	at, _ := findStreams(args)
	if n := len(args) - at; at > 0 && n%2 == 0 {
		for i := range n / 2 {
			dst = append(dst, at+i)
		}
	}
	return dst
}

// streamsWait reports whether XREAD or XREADGROUP has the BLOCK option.
func streamsWait(args [][]byte) bool {
	_, blocks := findStreams(args)
	return blocks
}

// findStreams returns the position of the first key, or 0 if there is no STREAMS keyword, and whether BLOCK precedes
// the keys.
func findStreams(args [][]byte) (at int, blocks bool) {
	for i := 1; i < len(args); i++ {
		switch {
		case is(args[i], "BLOCK"):
			blocks = true
			i++
		case is(args[i], "COUNT"), is(args[i], "CLAIM"):
			i++
		case is(args[i], "GROUP"):
			i += 2
		case is(args[i], "NOACK"):
		case is(args[i], "STREAMS"):
			return i + 1, blocks
		default:
			return 0, blocks
		}
	}
	return 0, blocks
}

const (
	errUnbalanced = Error("ERR Unbalanced 'xread' list of streams: for each stream key an ID, '+', or '$' must be specified.")
	errUnevenRead = Error("ERR Unbalanced 'xreadgroup' list of streams: for each stream key an ID or '>' must be specified.")
	errReadGroup  = Error("ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.")
	errReadNoAck  = Error("ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.")
	errReadNew    = Error("ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.")
	errReadLast   = Error("ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.")
	errReadTop    = Error("ERR The + ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The + ID would just return an empty result set.")
	errNoGroupArg = Error("ERR Missing GROUP option for XREADGROUP")
)

// streamRead holds the parsed arguments of one XREAD or XREADGROUP, with its ids resolved.
type streamRead struct {
	grouped         bool
	group, consumer []byte
	noAck           bool
	count           int64 // Below 1 means no limit.
	blocks          bool
	blockMS         int64 // Zero means no timeout.
	keys            [][]byte
	after           []datatype.StreamID // For each key, the id to read after. newEntries stands for ">".
	start           int                 // Offset of the reply in the output buffer.
	entries         int64               // Number of entries in XREADGROUP's reply so far.

	claims    bool // XREADGROUP has the option CLAIM, whose argument is minIdle.
	minIdle   int64
	nextClaim time.Duration // How long it may take until an entry can be claimed. It is 0 without CLAIM.
}

const (
	// groupEntriesMax limits the entries in a reply of XREADGROUP, whatever COUNT says. Each entry becomes pending, and
	// the transaction holds those rows in memory.
	groupEntriesMax = 100_000
	// XREADGROUP stops adding entries once its reply has reached 1/groupReplyShare of the client-memory setting.
	groupReplyShare = 8
)

// full counts an entry that was just written, and reports whether XREADGROUP's reply should end. Each key still gets at
// least one entry, or a client that reads its pending entries would conclude that there are none.
func (r *streamRead) full(c *Ctx) bool {
	r.entries++
	return r.entries >= groupEntriesMax || int64(c.Out.Len()-r.start) >= c.Client.ReplyBytes()/groupReplyShare
}

// newEntries represents the id ">", which asks for entries that the group has not delivered yet. It is the largest id,
// so no real entry can follow it.
var newEntries = datatype.MaxStreamID

func xreadCommand(c *Ctx, w *dataCall)      { readStreams(c, w, &streamRead{}) }
func xreadgroupCommand(c *Ctx, w *dataCall) { readStreams(c, w, &streamRead{grouped: true}) }

// readStreams replies with the available entries, or blocks the client if there are none and BLOCK was given. While it
// is blocked, "$" keeps the value that it had when the command arrived.
func readStreams(c *Ctx, w *dataCall, r *streamRead) {
	at, ok := r.parse(c)
	if !ok || !r.resolve(c, w.reading(c), at) {
		return
	}
	switch {
	case r.answer(c, w):
	case r.blocks:
		c.Client.Block(On{Keys: r.keys, Type: store.TypeStream, Timeout: milliseconds(r.blockMS), None: (*Reply).NullArray,
			Args: r.resolved(c.Args, at), Gone: r.grouped, Retry: r.nextClaim})
	default:
		c.Out.NullArray()
	}
}

// resolved returns a copy of args in which each "$" is replaced by its id, or nil if there is no "$". The ids start at
// args[at].
func (r *streamRead) resolved(args [][]byte, at int) [][]byte {
	if !slices.ContainsFunc(args[at:], func(id []byte) bool { return cText(id) == "$" }) {
		return nil
	}
	args = slices.Clone(args)
	for i, id := range r.after {
		if cText(args[at+i]) == "$" {
			args[at+i] = id.AppendText(nil)
		}
	}
	return args
}

// parse reads the options, and returns where the keys start, or replies with an error.
func (r *streamRead) parse(c *Ctx) (at int, ok bool) {
	for i := 1; i < len(c.Args); i++ {
		arg, more := c.Args[i], len(c.Args)-i-1
		switch {
		case more > 0 && is(arg, "BLOCK"):
			i++
			if r.blockMS, ok = c.blockTime(i); !ok {
				return 0, false
			}
			r.blocks = true
		case more > 0 && is(arg, "COUNT"):
			i++
			if r.count, ok = c.integer(i); !ok {
				return 0, false
			}
		case more > 0 && is(arg, "CLAIM"):
			i++
			if !r.parseClaim(c, i) {
				return 0, false
			}
		case more > 0 && is(arg, "STREAMS"):
			if more%2 != 0 && r.grouped {
				c.fail(errUnevenRead)
				return 0, false
			}
			if more%2 != 0 {
				c.fail(errUnbalanced)
				return 0, false
			}
			if r.grouped && r.group == nil {
				c.fail(errNoGroupArg)
				return 0, false
			}
			r.keys = c.Args[i+1 : i+1+more/2]
			return i + 1 + more/2, true
		case more > 1 && is(arg, "GROUP"):
			if !r.grouped {
				c.fail(errReadGroup)
				return 0, false
			}
			r.group, r.consumer = c.Args[i+1], c.Args[i+2]
			i += 2
		case is(arg, "NOACK"):
			if !r.grouped {
				c.fail(errReadNoAck)
				return 0, false
			}
			r.noAck = true
		default:
			c.fail(ErrSyntax)
			return 0, false
		}
	}
	c.fail(ErrSyntax)
	return 0, false
}

// blockTime reads how long to wait, in milliseconds, or replies with an error.
func (c *Ctx) blockTime(at int) (int64, bool) {
	n, ok := datatype.ParseInt(c.Args[at])
	switch {
	case !ok:
		c.fail("ERR timeout is not an integer or out of range")
	case n < 0:
		c.fail(errTimeoutMinus)
	case n > math.MaxInt64-c.Tx.Clock():
		c.fail(errTimeoutRange)
	default:
		return n, true
	}
	return 0, false
}

// resolve parses the ids that start at Args[at], resolves "$", and checks that the group exists in every stream, or
// replies with an error.
func (r *streamRead) resolve(c *Ctx, space datatype.Space, at int) bool {
	r.after = make([]datatype.StreamID, len(r.keys))
	for i, key := range r.keys {
		if !c.mayRead(key) {
			continue
		}
		s, err := space.Stream(key)
		if err != nil && !r.skipsWrongType(c) {
			c.Fail(err)
			return false
		}
		ok := false
		if r.grouped {
			if _, ok := s.Group(r.group); !ok {
				c.Out.Error("NOGROUP No such key '" + cText(key) + "' or consumer group '" + cText(r.group) + "' in XREADGROUP with GROUP option")
				return false
			}
		}
		switch word := cText(c.Args[at+i]); {
		case word == "$" && r.grouped:
			c.fail(errReadLast)
			return false
		case word == "$":
			r.after[i] = s.Last
		case word == "+" && r.grouped:
			c.fail(errReadTop)
			return false
		case word == "+": // Read the last entry or, if the stream is empty, the next new entry.
			r.after[i] = s.Last
			if top, ok := s.Top(); ok {
				r.after[i], _ = top.Prev()
			}
		case word == ">" && !r.grouped:
			c.fail(errReadNew)
			return false
		case word == ">":
			r.after[i] = newEntries
		default:
			if r.after[i], ok = c.exactID(at + i); !ok {
				return false
			}
		}
	}
	return true
}

// skipsWrongType reports whether a key of the wrong type is skipped instead of causing an error, which is the case for
// an XREAD that has been blocked.
func (r *streamRead) skipsWrongType(c *Ctx) bool { return !r.grouped && c.Waited }

// answer writes the reply if there are entries or an error to send, and reports whether it wrote a reply.
func (r *streamRead) answer(c *Ctx, w *dataCall) bool {
	start, streams := c.Out.Len(), 0
	r.start, r.entries = start, 0
	read := r.plain
	if r.grouped {
		if !r.fits(c, w) {
			return true
		}
		read = r.ofGroup
	}
	for i, key := range r.keys {
		if !c.mayRead(key) {
			continue
		}
		s, err := w.reading(c).Stream(key)
		if err != nil && r.skipsWrongType(c) {
			continue
		}
		if err != nil {
			c.Fail(err)
			return true
		}
		from := c.Out.Len()
		if c.Out.Proto() < 3 {
			c.Out.Array(2)
		}
		c.Out.Bulk(key)
		if read(c, &s, r.after[i]) {
			streams++
		} else {
			c.Out.Truncate(from)
		}
	}
	if streams == 0 {
		return false
	}
	if c.Out.Proto() < 3 {
		c.Out.insertArray(start, streams)
	} else {
		c.Out.insert(start, '%', streams)
	}
	return true
}

// plain writes XREAD's entries after an id, and reports whether there were any.
func (r *streamRead) plain(c *Ctx, s *datatype.Stream, after datatype.StreamID) bool {
	from, ok := after.Next()
	if !ok {
		return false
	}
	start := c.Out.Len()
	n := entries(c, s, from, datatype.MaxStreamID, false, r.count)
	c.Out.insertArray(start, n)
	return n > 0
}

// fits reports whether the pending entries that the call would create fit in one transaction, or replies with an error.
// It runs before anything is written. It tries a cheap upper bound first, and only counts the entries if that bound is
// too large.
func (r *streamRead) fits(c *Ctx, w *dataCall) bool {
	var sum uint64
	for i, key := range r.keys {
		if !c.mayRead(key) {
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
			if isNew && !r.noAck {
				more = undelivered(&s, g, 1)
			}
			if more > 0 && r.claims && c.groupQuota(&s).pending < datatype.PendingBytes && len(r.claimable(c, &s, g)) > 0 {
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
		if s.Room(sum+n) != nil && isNew {
			n = undelivered(&s, g, n)
			if r.claims {
				n += min(g.Pending, uint64(claimScanMax/len(r.keys)))
			}
		}
		sum += n
		if err := s.Room(sum); err != nil {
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

// ofGroup writes XREADGROUP's entries for one stream, and reports whether the stream belongs in the reply. When a
// consumer reads its own pending entries, the stream is always included, even without entries.
func (r *streamRead) ofGroup(c *Ctx, s *datatype.Stream, after datatype.StreamID) bool {
	g, ok := s.Group(r.group)
	if !ok {
		return false
	}
	var claimed []idleEntry
	if after == newEntries {
		waits := r.blocks && undelivered(s, g, 1) == 0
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
		n = r.history(c, s, g, consumer, after)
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
	consumer.Each(s.First, func(id datatype.StreamID) bool {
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
	consumer.Seen()
	return consumer
}

// deliver writes the claimed entries and then those that the group has not delivered yet, and adds them to the
// consumer's pending list.
func (r *streamRead) deliver(c *Ctx, s *datatype.Stream, g *datatype.Group, consumer *datatype.Consumer, claimed []idleEntry) (n int) {
	now := uint64(c.Tx.Clock())
	more := true
	for ; n < len(claimed) && more; n++ {
		e := &claimed[n]
		f, _ := s.Get(e.id)
		r.groupEntry(c, e.id, f, e.IdleMS(c.Tx.Clock()), e.Count)
		more = int64(n+1) != r.count && !r.full(c) && !c.Out.Overflowed()
	}
	claimed = claimed[:n]
	most := int64(math.MaxInt64)
	if !r.noAck {
		most = c.groupQuota(s).pending / datatype.PendingBytes
	}
	var ids []datatype.StreamID
	// Whatever the quota, the consumer gets one entry, because a group that can't read could never free space.
	if from, ok := g.Last.Next(); ok && more && (most > 0 || n == 0) {
		s.Each(from, datatype.MaxStreamID, false, func(id datatype.StreamID, f datatype.Fields) bool {
			r.groupEntry(c, id, f, 0, 0)
			ids = append(ids, id)
			n++
			return int64(n) != r.count && int64(len(ids)) < most && !r.full(c) && !c.Out.Overflowed()
		})
	}
	if c.Out.Overflowed() { // The client won't get the entries, so they must not become pending.
		return 0
	}
	for _, e := range claimed {
		g.Deliver(e.id, consumer, &e.Pending, now, e.NextCount())
		consumer.Active()
	}
	for _, id := range ids {
		g.Advance(id)
		if r.noAck {
			continue
		}
		var old *datatype.Pending
		if p, ok := g.Get(id); ok { // XGROUP SETID has moved the group back, so the entry is already pending.
			old = &p
		}
		g.Deliver(id, consumer, old, now, 1)
		consumer.Active()
	}
	return n
}

// history writes the consumer's pending entries after an id.
func (r *streamRead) history(c *Ctx, s *datatype.Stream, g *datatype.Group, consumer *datatype.Consumer, after datatype.StreamID) (n int) {
	from, ok := after.Next()
	if !ok {
		return 0
	}
	now := uint64(c.Tx.Clock())
	consumer.Each(from, func(id datatype.StreamID) bool {
		if f, ok := s.Get(id); ok {
			c.Out.entry(id, f)
			p, _ := g.Get(id)
			g.Deliver(id, consumer, &p, now, p.NextCount())
		} else { // The entry was deleted from the stream.
			c.Out.Array(2)
			c.Out.streamID(id)
			c.Out.NullArray()
		}
		n++
		return int64(n) != r.count && !r.full(c) && !c.Out.Overflowed()
	})
	return n
}
