package family

import (
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// zsetPopSpecs returns the blocking sorted set commands.
func zsetPopSpecs() []Spec {
	const pops = FlagWrite | FlagFast | FlagBlocking
	return []Spec{
		{Name: "bzmpop", Arity: -5, Flags: FlagWrite | FlagBlocking, Keys: At("2# RW access delete"), Since: "7.0.0", Summary: "Like ZMPOP, but blocks while all sorted sets are empty.", Run: onData(bzmpopCommand)},
		{Name: "bzpopmax", Arity: -3, Flags: pops, Keys: At("1..-2 RW access delete"), Since: "5.0.0", Summary: "Pops the highest-scoring member of the first non-empty sorted set, blocking while all are empty.", Run: onData(bzpopmaxCommand)},
		{Name: "bzpopmin", Arity: -3, Flags: pops, Keys: At("1..-2 RW access delete"), Since: "5.0.0", Summary: "Pops the lowest-scoring member of the first non-empty sorted set, blocking while all are empty.", Run: onData(bzpopminCommand)},
	}
}

func bzpopminCommand(c *Ctx, w *dataCall) { bzpop(c, w, false) }
func bzpopmaxCommand(c *Ctx, w *dataCall) { bzpop(c, w, true) }

func bzpop(c *Ctx, w *dataCall, reverse bool) {
	last := len(c.Args) - 1
	timeout, ok := c.parseTimeout(c.Args[last])
	if !ok {
		return
	}
	z, key, ok := firstZSet(c, w, c.Args[1:last])
	switch {
	case !ok:
		return
	case key == nil:
		c.Client.Block(On{Keys: c.Args[1:last], Type: store.TypeZSet, Timeout: timeout, None: (*Reply).NullArray})
		return
	}
	c.Out.Array(3)
	c.Out.Bulk(key)
	popMembers(c, &z, reverse, 1, false)
}

func bzmpopCommand(c *Ctx, w *dataCall) { zmpop(c, w, 2, c.Args[1]) }

func zmpopCommand(c *Ctx, w *dataCall) { zmpop(c, w, 1, nil) }

// zmpop pops from the first sorted set that isn't empty. Args[first] is the number of keys. If timeout is not nil and
// all sets are empty, the command blocks.
func zmpop(c *Ctx, w *dataCall, first int, timeout []byte) {
	o, ok := parseMultiPop(c, first, "MIN", "MAX", timeout)
	if !ok {
		return
	}
	z, key, ok := firstZSet(c, w, o.keys)
	switch {
	case !ok:
	case key != nil:
		count := min(o.count, z.Len())
		c.Out.Array(2)
		c.Out.Bulk(key)
		c.Out.Array(int(count))
		popMembers(c, &z, !o.front, count, true)
	case timeout != nil:
		c.Client.Block(On{Keys: o.keys, Type: store.TypeZSet, Timeout: o.timeout, None: (*Reply).NullArray})
	default:
		c.Out.NullArray()
	}
}

// firstZSet opens the first of the sorted sets that isn't empty, or replies with an error; key is nil if there is none.
func firstZSet(c *Ctx, w *dataCall, keys [][]byte) (z datatype.ZSet, key []byte, ok bool) {
	for _, key := range keys {
		if !c.mayReadKey(key) {
			continue
		}
		z, err := w.ZSet(key)
		if err != nil && c.Waited {
			continue
		}
		if err != nil {
			c.Fail(err)
			return z, nil, false
		}
		if z.Len() > 0 {
			return z, key, true
		}
	}
	return z, nil, true
}
