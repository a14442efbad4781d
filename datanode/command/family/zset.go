package family

import (
	"encoding/binary"
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
)

func zsetSpecs() []Spec {
	return []Spec{
		{Name: "zadd", Arity: -4, Flags: flagsGrowFast, Keys: At("1 RW update"), Names: At("2..-1"), Members: At("3..-1%2"), Since: "1.2.0", Summary: "Adds members with scores, or updates the scores of existing members.", Run: onData(zaddCommand)},
		{Name: "zcard", Arity: 2, Flags: flagsReadFast, Keys: At("1 RO"), Since: "1.2.0", Summary: "Counts the members of a sorted set.", Run: onData(zcardCommand)},
		{Name: "zcount", Arity: 4, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "2.0.0", Summary: "Counts the members between two scores.", Run: onData(zcountCommand)},
		{Name: "zincrby", Arity: 4, Flags: flagsGrowFast, Keys: At("1 RW access update"), Names: At("3"), Members: At("3"), Since: "1.2.0", Summary: "Adds to a member's score. A missing member starts at 0.", Run: onData(zincrbyCommand)},
		{Name: "zlexcount", Arity: 4, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "2.8.9", Summary: "Counts the members in a lexicographic range.", Run: onData(zlexcountCommand)},
		{Name: "zmscore", Arity: -3, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "6.2.0", Summary: "Returns several members' scores, with nil for each missing member.", Run: onData(zmscoreCommand)},
		{Name: "zpopmax", Arity: -2, Flags: flagsWriteFast, Keys: At("1 RW access delete"), Since: "5.0.0", Summary: "Pops the members with the highest scores.", Run: onData(zpopmaxCommand)},
		{Name: "zpopmin", Arity: -2, Flags: flagsWriteFast, Keys: At("1 RW access delete"), Since: "5.0.0", Summary: "Pops the members with the lowest scores.", Run: onData(zpopminCommand)},
		{Name: "zrandmember", Arity: -2, Traits: TraitVolatile, Flags: flagsRead, Keys: At("1 RO access"), Since: "6.2.0", Summary: "Picks members at random, optionally with their scores.", Run: onData(zrandmemberCommand)},
		{Name: "zrank", Arity: -3, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "2.0.0", Summary: "Returns a member's rank, counted from the lowest score.", Run: onData(zrankCommand)},
		{Name: "zrem", Arity: -3, Flags: flagsWriteFast, Keys: At("1 RW delete"), Members: At("2..-1"), Since: "1.2.0", Summary: "Removes members from a sorted set, and deletes the key if none remain.", Run: onData(zremCommand)},
		{Name: "zrevrank", Arity: -3, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "2.0.0", Summary: "Returns a member's rank, counted from the highest score.", Run: onData(zrevrankCommand)},
		{Name: "zscan", Arity: -3, Flags: flagsRead, Keys: At("1 RO access"), Since: "2.8.0", Summary: "Lists a sorted set's members and scores incrementally, with a cursor.", Run: onData(zscanCommand)},
		{Name: "zscore", Arity: 3, Flags: flagsReadFast, Keys: At("1 RO access"), Members: At("2"), Since: "1.2.0", Summary: "Returns a member's score.", Run: onData(zscoreCommand)},
	}
}

// openZSet opens the sorted set at the command's key, or replies with an error.
func openZSet(c *Ctx, w *dataCall) (datatype.ZSet, bool) {
	z, err := w.ZSet(c.Args[1])
	if err != nil {
		c.Fail(err)
	}
	return z, err == nil
}

// zaddOptions holds the options of ZADD, which precede the first score.
type zaddOptions struct {
	absent, present bool // NX, XX
	greater, less   bool // GT, LT
	changed         bool // CH: count changed members too
	increment       bool // INCR
}

// parseZadd parses the options and returns the position of the first score, or replies with an error.
func parseZadd(c *Ctx) (o zaddOptions, first int, ok bool) {
	first = 2
words:
	for ; first < len(c.Args); first++ {
		switch arg := c.Args[first]; {
		case is(arg, "NX"):
			o.absent = true
		case is(arg, "XX"):
			o.present = true
		case is(arg, "GT"):
			o.greater = true
		case is(arg, "LT"):
			o.less = true
		case is(arg, "CH"):
			o.changed = true
		case is(arg, "INCR"):
			o.increment = true
		default:
			break words
		}
	}
	n := len(c.Args) - first
	switch {
	case n == 0 || n%2 != 0:
		c.fail(ErrSyntax)
	case o.absent && o.present:
		c.fail("ERR XX and NX options at the same time are not compatible")
	case o.greater && (o.absent || o.less) || o.less && o.absent:
		c.fail("ERR GT, LT, and/or NX options at the same time are not compatible")
	case o.increment && n > 2:
		c.fail("ERR INCR option supports a single increment-element pair")
	default:
		return o, first, true
	}
	return o, 0, false
}

func zaddCommand(c *Ctx, w *dataCall) {
	if o, first, ok := parseZadd(c); ok {
		zadd(c, w, o, first)
	}
}

func zincrbyCommand(c *Ctx, w *dataCall) { zadd(c, w, zaddOptions{increment: true}, 2) }

func zadd(c *Ctx, w *dataCall, o zaddOptions, first int) {
	for i := first; i < len(c.Args); i += 2 {
		if _, ok := datatype.ParseFloat(c.Args[i]); !ok {
			c.fail(errNotFloat)
			return
		}
	}
	z, ok := openZSet(c, w)
	if !ok {
		return
	}
	var count int64
	changed := false
	for i := first; i < len(c.Args); i += 2 {
		score, _ := datatype.ParseFloat(c.Args[i])
		result, err := o.apply(&z, score, c.Args[i+1])
		if err != nil {
			c.Fail(err)
			return
		}
		count += bit(result.added || o.changed && result.updated)
		changed = changed || result.added || result.updated
		if o.increment {
			replyScore(c, result.score, !result.refused)
		}
	}
	switch {
	case !changed:
	case o.increment:
		z.SaveAndNotify("zincr")
	default:
		z.SaveAndNotify("zadd")
	}
	if !o.increment {
		c.Out.Int(count)
	}
}

// zaddResult is the outcome of ZADD for one member.
type zaddResult struct {
	score                   float64
	added, updated, refused bool
}

// apply sets one member's score under the options' conditions.
func (o *zaddOptions) apply(z *datatype.ZSet, score float64, member []byte) (zaddResult, error) {
	refused := zaddResult{refused: true}
	old, there := z.Score(member)
	if !there {
		if o.present {
			return refused, nil
		}
		z.Set(member, score)
		return zaddResult{score: score, added: true}, nil
	}
	if o.absent {
		return refused, nil
	}
	if o.increment {
		score += old
		if math.IsNaN(score) {
			return refused, datatype.ErrScoreNaN
		}
	}
	if o.less && score >= old || o.greater && score <= old {
		return refused, nil
	}
	if score != old {
		z.Set(member, score)
	}
	return zaddResult{score: score, updated: score != old}, nil
}

func replyScore(c *Ctx, score float64, there bool) {
	if there {
		c.Out.Double(score)
	} else {
		c.Out.Null()
	}
}

func zremCommand(c *Ctx, w *dataCall) {
	z, ok := openZSet(c, w)
	if !ok {
		return
	}
	var removed int64
	for _, member := range c.Args[2:] {
		removed += bit(z.Delete(member))
	}
	if removed > 0 {
		z.SaveAndNotify("zrem")
	}
	c.Out.Int(removed)
}

func zscoreCommand(c *Ctx, w *dataCall) {
	if z, ok := openZSet(c, w); ok {
		score, there := z.Score(c.Args[2])
		replyScore(c, score, there)
	}
}

func zmscoreCommand(c *Ctx, w *dataCall) {
	z, ok := openZSet(c, w)
	if !ok {
		return
	}
	c.Out.Array(len(c.Args) - 2)
	for _, member := range c.Args[2:] {
		score, there := z.Score(member)
		replyScore(c, score, there)
	}
}

func zcardCommand(c *Ctx, w *dataCall) {
	if z, ok := openZSet(c, w); ok {
		c.Out.Int(z.Len())
	}
}

func zcountCommand(c *Ctx, w *dataCall)    { zcount(c, w, byScore) }
func zlexcountCommand(c *Ctx, w *dataCall) { zcount(c, w, byLex) }

func zcount(c *Ctx, w *dataCall, kind rangeKind) {
	b, ok := parseBounds(c, 2, kind, false)
	if !ok {
		return
	}
	if z, ok := openZSet(c, w); ok {
		c.Out.Int(z.Count(b.span(&z, false)))
	}
}

func zrankCommand(c *Ctx, w *dataCall)    { replyRank(c, w, false) }
func zrevrankCommand(c *Ctx, w *dataCall) { replyRank(c, w, true) }

// replyRank answers with a member's rank, and its score if WITHSCORE asks for it.
func replyRank(c *Ctx, w *dataCall, reverse bool) {
	with := len(c.Args) > 3
	switch {
	case len(c.Args) > 4:
		c.failArity()
		return
	case with && !is(c.Args[3], "withscore"):
		c.fail(ErrSyntax)
		return
	}
	z, ok := openZSet(c, w)
	if !ok {
		return
	}
	rank, there := z.Rank(c.Args[2], reverse)
	switch {
	case there && with:
		score, _ := z.Score(c.Args[2])
		c.Out.Array(2)
		c.Out.Int(rank)
		c.Out.Double(score)
	case there:
		c.Out.Int(rank)
	case with:
		c.Out.NullArray()
	default:
		c.Out.Null()
	}
}

func zpopminCommand(c *Ctx, w *dataCall) { zpop(c, w, false) }
func zpopmaxCommand(c *Ctx, w *dataCall) { zpop(c, w, true) }

// popEvent returns the name of the keyspace event for a pop of the lowest scores or, if reverse is true, of the
// highest.
func popEvent(reverse bool) string {
	if reverse {
		return "zpopmax"
	}
	return "zpopmin"
}

func zpop(c *Ctx, w *dataCall, reverse bool) {
	if len(c.Args) > 3 {
		c.fail(ErrSyntax)
		return
	}
	count, counted, ok := c.parsePopCount()
	if !ok {
		return
	}
	z, ok := openZSet(c, w)
	if !ok {
		return
	}
	if count = min(count, z.Len()); count == 0 {
		c.Out.Array(0)
		return
	}
	nested := counted && c.Out.Proto() >= 3
	if nested {
		c.Out.Array(int(count))
	} else {
		c.Out.Array(int(2 * count))
	}
	popMembers(c, &z, reverse, count, nested)
}

// popMembers pops count members and writes them with their scores, each pair as an array if nested is set.
func popMembers(c *Ctx, z *datatype.ZSet, reverse bool, count int64, nested bool) {
	z.Pop(reverse, count, func(member []byte, score float64) bool {
		if nested {
			c.Out.Array(2)
		}
		c.Out.Bulk(member)
		c.Out.Double(score)
		return !c.Out.Overflowed()
	})
	if c.Out.Overflowed() {
		return // The reply exceeds the output limit, so the pop isn't saved.
	}
	z.SaveAndNotify(popEvent(reverse))
}

func zrandmemberCommand(c *Ctx, w *dataCall) {
	o, ok := parseRandom(c, "WITHSCORES")
	if !ok {
		return
	}
	z, ok := openZSet(c, w)
	if !ok {
		return
	}
	var bits [8]byte
	r := randomSource{n: z.Len(), walk: func(add func(name, value []byte) bool) {
		z.Walk(z.FullSpan(), false, 0, -1, func(member []byte, score float64) bool {
			return add(member, binary.NativeEndian.AppendUint64(bits[:0], math.Float64bits(score)))
		})
	}}
	if z.IsLarge() {
		r.pick = func() (member, value []byte, ok bool) {
			member = z.RandomMember(c.random)
			score, ok := z.Score(member)
			return member, binary.NativeEndian.AppendUint64(bits[:0], math.Float64bits(score)), ok
		}
	}
	replyRandom(c, w, o, r, func(value []byte) {
		c.Out.Double(math.Float64frombits(binary.NativeEndian.Uint64(value)))
	})
}
