package family

import (
	"bytes"
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
)

func streamSpecs() []Spec {
	return []Spec{
		// XADD is flagged as cheap, although the first call that trims a long stream takes longer.
		{Name: "xadd", Arity: -5, Traits: TraitVolatile, Flags: flagsGrowFast, Keys: At("1 RW update"), Since: "5.0.0", Summary: "Appends an entry to a stream, and can trim the stream.", Run: onData(xaddCommand)},
		{Name: "xdel", Arity: -3, Flags: flagsWriteFast, Keys: At("1 RW delete"), Since: "5.0.0", Summary: "Deletes entries by id.", Run: onData(xdelCommand)},
		{Name: "xdelex", Arity: -5, Flags: flagsWriteFast, Keys: At("1 RW delete"), Since: "8.2.0", Summary: "Deletes entries by id, with a policy for those that consumer groups refer to.", Run: onData(xdelexCommand)},
		{Name: "xinfo", Arity: -2, Traits: TraitAPI, Since: "5.0.0", Summary: "Subcommands that describe streams.", Subs: xinfoSpecs()},
		{Name: "xlen", Arity: -2, Flags: flagsReadFast, Keys: At("1 RO"), Since: "5.0.0", Summary: "Counts the entries of a stream, or those after or before an ID.", Run: onData(xlenCommand)},
		{Name: "xrange", Arity: -4, Flags: flagsRead, Keys: At("1 RO access"), Since: "5.0.0", Summary: "Lists the entries between two ids, oldest first.", Run: onData(xrangeCommand)},
		{Name: "xread", Arity: -4, Traits: TraitRelativeStart, Flags: flagsRead | FlagBlocking, Keys: At("STREAMS>1..-1/2 RO access").WithFinder(streamKeys), Since: "5.0.0", Summary: "Reads the entries after an id from one or more streams, and optionally blocks until there are some.", Run: onData(xreadCommand), Waits: streamsWait},
		{Name: "xrevrange", Arity: -4, Flags: flagsRead, Keys: At("1 RO access"), Since: "5.0.0", Summary: "Lists the entries between two ids, newest first.", Run: onData(xrevrangeCommand)},
		{Name: "xsetid", Arity: -3, Flags: flagsGrowFast, Keys: At("1 RW update"), Since: "5.0.0", Summary: "Sets a stream's last id, and optionally its counters.", Run: onData(xsetidCommand)},
		{Name: "xtrim", Arity: -4, Flags: flagsWrite, Keys: At("1 RW delete"), Since: "5.0.0", Summary: "Removes the oldest entries of a stream.", Run: onData(xtrimCommand)},
	}
}

const (
	errStreamID     = Error("ERR Invalid stream ID specified as stream command argument")
	errIntervalFrom = Error("ERR invalid start ID for the interval")
	errIntervalTo   = Error("ERR invalid end ID for the interval")
	errXaddTop      = Error("ERR The ID specified in XADD is equal or smaller than the target stream top item")
	errXaddZero     = Error("ERR The ID specified in XADD must be greater than 0-0")
	errXaddFull     = Error("ERR The stream has exhausted the last possible ID, unable to add more items")
	errXaddIdmp     = Error("ERR IDMP and IDMPAUTO are not supported, nothing was written: Atoll doesn't track idempotent producers")
	errTrimTwice    = Error("ERR syntax error, MAXLEN and MINID options at the same time are not compatible")
	errTrimMaxlen   = Error("ERR The MAXLEN argument must be >= 0.")
	errTrimLimit    = Error("ERR The LIMIT argument must be >= 0.")
	errTrimNoLimit  = Error("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")
	errTrimExact    = Error("ERR syntax error, LIMIT cannot be used without the special ~ option")
	errTrimNone     = Error("ERR syntax error, XTRIM must be called with a trimming strategy")
)

// streamID writes an id as a bulk string.
func (r *Reply) streamID(id datatype.StreamID) {
	var b [2 * maxDigits]byte
	r.Bulk(id.AppendText(b[:0]))
}

const maxDigits = 21 // Digits in one half of a stream id, plus a separator.

// streamEntry writes an entry: its id, and its fields and values.
func (r *Reply) streamEntry(id datatype.StreamID, f datatype.Fields) {
	r.Array(2)
	r.idAndFields(id, f)
}

func (r *Reply) idAndFields(id datatype.StreamID, f datatype.Fields) {
	r.streamID(id)
	r.Array(f.Len())
	for f.Len() > 0 {
		r.Bulk(f.Next())
	}
}

// parseExactID parses a stream id that must not be "-" or "+", or replies with an error.
func (c *Ctx) parseExactID(at int) (datatype.StreamID, bool) {
	id, ok := datatype.ParseExactStreamID(c.Args[at], 0)
	if !ok {
		c.fail(errStreamID)
	}
	return id, ok
}

// checkExactIDs checks that all of args are stream ids other than "-" and "+", or replies with an error.
func (c *Ctx) checkExactIDs(args [][]byte) bool {
	for _, arg := range args {
		if _, ok := datatype.ParseExactStreamID(arg, 0); !ok {
			c.fail(errStreamID)
			return false
		}
	}
	return true
}

// parseRangeStart parses the lower bound of a range, or replies with an error. A leading "(" makes the bound exclusive.
func (c *Ctx) parseRangeStart(at int) (datatype.StreamID, bool) {
	return c.parseRangeBound(at, 0, datatype.StreamID.Next, errIntervalFrom)
}

// parseRangeEnd reads the upper end of a range.
func (c *Ctx) parseRangeEnd(at int) (datatype.StreamID, bool) {
	return c.parseRangeBound(at, math.MaxUint64, datatype.StreamID.Prev, errIntervalTo)
}

func (c *Ctx) parseRangeBound(at int, missing uint64, inside func(datatype.StreamID) (datatype.StreamID, bool), e Error) (datatype.StreamID, bool) {
	b := c.Args[at]
	if len(b) < 2 || b[0] != '(' {
		id, ok := datatype.ParseStreamID(b, missing)
		if !ok {
			c.fail(errStreamID)
		}
		return id, ok
	}
	id, ok := datatype.ParseExactStreamID(b[1:], missing)
	if !ok {
		c.fail(errStreamID)
		return id, false
	}
	if id, ok = inside(id); !ok {
		c.fail(e)
	}
	return id, ok
}

// openStream opens the stream at the command's key, or replies with an error.
func openStream(c *Ctx, s datatype.Space, key []byte) (datatype.Stream, bool) {
	st, err := s.Stream(key)
	if err != nil {
		c.Fail(err)
	}
	return st, err == nil
}

// trimLimit is the default LIMIT of approximate trimming: the most entries that one call removes.
const trimLimit = 100 * datatype.TrimStep

// streamAddOptions are the options of XADD and XTRIM.
type streamAddOptions struct {
	datatype.Trim
	trims, limited, onlyThere bool
	refs                      refOption
	at                        int // Position of XADD's id in the arguments.
}

// parse reads the options, or replies with an error.
func (o *streamAddOptions) parse(c *Ctx, add bool) bool {
	for o.at = 2; o.at < len(c.Args); o.at++ {
		arg, more := c.Args[o.at], len(c.Args)-o.at-1
		switch {
		case add && len(arg) == 1 && arg[0] == '*':
			return o.validate(c, add)
		case more > 0 && (is(arg, "MAXLEN") || is(arg, "MINID")):
			if !o.parseTrim(c) {
				return false
			}
		case more > 0 && is(arg, "LIMIT"):
			o.at++
			n, ok := c.parseIntInRange(o.at, 0, math.MaxInt64, errTrimLimit)
			if !ok {
				return false
			}
			o.Limit, o.limited = uint64(n), true
		case o.refs.tryParse(arg):
			o.Refs = o.refs.policy
		case add && (is(arg, "IDMP") || is(arg, "IDMPAUTO")):
			c.fail(errXaddIdmp)
			return false
		case add && is(arg, "NOMKSTREAM"):
			o.onlyThere = true
		case add:
			if _, _, ok := datatype.ParseNewStreamID(arg); !ok {
				c.fail(errStreamID)
				return false
			}
			return o.validate(c, add)
		default:
			c.fail(ErrSyntax)
			return false
		}
	}
	return o.validate(c, add)
}

// parseTrim parses MAXLEN or MINID with its arguments, or replies with an error.
func (o *streamAddOptions) parseTrim(c *Ctx) bool {
	if o.trims {
		c.fail(errTrimTwice)
		return false
	}
	o.trims, o.ByLength = true, is(c.Args[o.at], "MAXLEN")
	o.at++
	if o.at+1 < len(c.Args) && len(c.Args[o.at]) == 1 && (c.Args[o.at][0] == '~' || c.Args[o.at][0] == '=') {
		o.Approx = c.Args[o.at][0] == '~'
		o.at++
	}
	if !o.ByLength {
		var ok bool
		o.Before, ok = c.parseExactID(o.at)
		return ok
	}
	n, ok := c.parseIntInRange(o.at, 0, math.MaxInt64, errTrimMaxlen)
	o.Length = uint64(n)
	return ok
}

// validate reports whether the options go together, or replies with an error.
func (o *streamAddOptions) validate(c *Ctx, add bool) bool {
	switch {
	case o.Limit != 0 && !o.trims:
		c.fail(errTrimNoLimit)
		return false
	case !add && !o.trims:
		c.fail(errTrimNone)
		return false
	case o.limited && !o.Approx:
		c.fail(errTrimExact)
		return false
	case !o.limited && o.Approx:
		o.Limit = trimLimit
	}
	return true
}

func xaddCommand(c *Ctx, w *dataCall) {
	var o streamAddOptions
	if !o.parse(c, true) {
		return
	}
	fields := c.Args[min(o.at+1, len(c.Args)):]
	if len(fields) == 0 || len(fields)%2 != 0 {
		c.failArity()
		return
	}
	word := c.Args[o.at]
	var id datatype.StreamID
	var auto bool
	given := string(word) != "*"
	if given {
		if id, auto, _ = datatype.ParseNewStreamID(word); !auto && id.IsZero() {
			c.fail(errXaddZero)
			return
		}
	}
	s, ok := openStream(c, w.Space, c.Args[1])
	if !ok {
		return
	}
	if o.onlyThere && !s.KeyExists() {
		c.Out.Null()
		return
	}
	if s.Last == datatype.MaxStreamID {
		c.fail(errXaddFull)
		return
	}
	switch {
	case !given:
		id, ok = s.NextID(c.Tx.StartTime())
	case auto && id.MS == s.Last.MS:
		id, ok = s.Last.Next()
		ok = ok && id.MS == s.Last.MS
	}
	if !ok || !s.Last.Less(id) {
		c.fail(errXaddTop)
		return
	}
	s.Append(id, fields)
	o.Recurring = true
	trimmed := o.trims && s.Trim(o.Trim) > 0
	s.Save()
	w.Notify("xadd", c.Args[1])
	if trimmed {
		w.Notify("xtrim", c.Args[1])
	}
	c.Out.streamID(id)
}

func xtrimCommand(c *Ctx, w *dataCall) {
	var o streamAddOptions
	if !o.parse(c, false) {
		return
	}
	if s, ok := openStream(c, w.Space, c.Args[1]); ok {
		n := s.Trim(o.Trim)
		s.Save()
		if n > 0 {
			w.Notify("xtrim", c.Args[1])
		}
		c.Out.Int(int64(n))
	}
}

func xdelCommand(c *Ctx, w *dataCall) {
	s, ok := openStream(c, w.Space, c.Args[1])
	if !ok {
		return
	}
	if !s.KeyExists() {
		c.Out.Int(0)
		return
	}
	if !c.checkExactIDs(c.Args[2:]) {
		return
	}
	var deleted int64
	for _, arg := range c.Args[2:] {
		id, _ := datatype.ParseExactStreamID(arg, 0)
		deleted += bit(s.Delete(id))
	}
	s.Save()
	if deleted > 0 {
		w.Notify("xdel", c.Args[1])
	}
	c.Out.Int(deleted)
}

func xlenCommand(c *Ctx, w *dataCall) {
	if len(c.Args) > 2 {
		xlenFromID(c, w)
	} else if s, ok := openStream(c, w.Space, c.Args[1]); ok {
		c.Out.Int(s.Len())
	}
}

// xlenFromID implements Kvrocks' XLEN key id [+|-].
func xlenFromID(c *Ctx, w *dataCall) {
	if len(c.Args) > 4 {
		c.failArity()
		return
	}
	id, ok := c.parseExactID(2)
	before := false
	if ok && len(c.Args) == 4 {
		before, ok = c.parseEitherWord(3, "-", "+")
	}
	if !ok {
		return
	}
	if s, ok := openStream(c, w.Space, c.Args[1]); ok {
		c.Out.Int(s.CountFrom(id, before))
	}
}

func xrangeCommand(c *Ctx, w *dataCall)    { streamRange(c, w, 2, 3) }
func xrevrangeCommand(c *Ctx, w *dataCall) { streamRange(c, w, 3, 2) }

// streamRange replies with the entries from the id in Args[at] to the id in Args[end]. The order is reversed if end
// precedes at, as in XREVRANGE.
func streamRange(c *Ctx, w *dataCall, at, end int) {
	from, ok := c.parseRangeStart(at)
	if !ok {
		return
	}
	to, ok := c.parseRangeEnd(end)
	if !ok {
		return
	}
	count := int64(-1)
	for i := 4; i < len(c.Args); i += 2 {
		if i+1 == len(c.Args) || !is(c.Args[i], "COUNT") {
			c.fail(ErrSyntax)
			return
		}
		if count, ok = c.parseInt(i + 1); !ok {
			return
		}
		count = max(count, 0)
	}
	s, ok := openStream(c, w.Space, c.Args[1])
	switch {
	case !ok:
	case !s.KeyExists():
		c.Out.Array(0)
	case count == 0:
		c.Out.NullArray()
	default:
		start := c.Out.Len()
		c.Out.insertArray(start, entries(c, &s, from, to, at > end, count))
	}
}

// entries writes up to count entries of a range, or all if count is below 1, and returns the number written.
func entries(c *Ctx, s *datatype.Stream, from, to datatype.StreamID, reverse bool, count int64) (n int) {
	s.Each(from, to, reverse, func(id datatype.StreamID, f datatype.Fields) bool {
		c.Out.streamEntry(id, f)
		n++
		return int64(n) != count && !c.Out.Overflowed()
	})
	return n
}

func xsetidCommand(c *Ctx, w *dataCall) {
	id, ok := c.parseExactID(2)
	if !ok {
		return
	}
	var added *uint64
	var deleted datatype.StreamID
	for i := 3; i < len(c.Args); i += 2 {
		switch {
		case i+1 == len(c.Args):
			c.fail(ErrSyntax)
			return
		case is(c.Args[i], "ENTRIESADDED"):
			n, ok := c.parseIntInRange(i+1, 0, math.MaxInt64, "ERR entries_added must be positive")
			if !ok {
				return
			}
			added = new(uint64(n))
		case is(c.Args[i], "MAXDELETEDID"):
			if deleted, ok = c.parseExactID(i + 1); !ok {
				return
			}
			if id.Less(deleted) {
				c.fail("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id")
				return
			}
		default:
			c.fail(ErrSyntax)
			return
		}
	}
	s, ok := openStream(c, w.Space, c.Args[1])
	if !ok {
		return
	}
	top, some := s.LastEntryID()
	switch {
	case !s.KeyExists():
		c.fail(errNoSuchKey)
	case id.Less(s.MaxDeleted): // Redis has this check since version 7.2.
		c.fail("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")
	case some && id.Less(top):
		c.fail("ERR The ID specified in XSETID is smaller than the target stream top item")
	case some && added != nil && uint64(s.Len()) > *added:
		c.fail("ERR The entries_added specified in XSETID is smaller than the target stream length")
	default:
		s.SetID(id, added, deleted)
		s.Save()
		w.Notify("xsetid", c.Args[1])
		c.Out.OK()
	}
}

// cText returns an argument up to its first zero byte, which is how Redis' C code sees it.
func cText(b []byte) string {
	before, _, _ := bytes.Cut(b, []byte{0})
	return string(before)
}
