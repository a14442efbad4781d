package family

import (
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// zsetPopSpecs returns ZMPOP and the blocking sorted set commands.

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
	timeout, ok := c.seconds(c.Args[last])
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
func zmpop(c *Ctx, w *dataCall, first int64, timeout []byte) {
	n, ok := c.integerAtLeast(int(first), 1, errNumKeys)
	if !ok {
		return
	}
	if n >= int64(len(c.Args))-first-1 {
		c.fail(ErrSyntax)
		return
	}
	keys, rest := c.Args[first+1:first+1+n], c.Args[first+1+n:]
	reverse := is(rest[0], "MAX")
	if !reverse && !is(rest[0], "MIN") {
		c.fail(ErrSyntax)
		return
	}
	count, counted := int64(1), false
	for rest = rest[1:]; len(rest) > 0; rest = rest[2:] {
		if counted || len(rest) == 1 || !is(rest[0], "COUNT") {
			c.fail(ErrSyntax)
			return
		}
		if count, counted = datatype.ParseInt(rest[1]); !counted || count <= 0 {
			c.fail(errCountPositive)
			return
		}
	}
	on := On{Keys: keys, Type: store.TypeZSet, None: (*Reply).NullArray}
	if timeout != nil {
		if on.Timeout, ok = c.seconds(timeout); !ok {
			return
		}
	}
	z, key, ok := firstZSet(c, w, keys)
	switch {
	case !ok:
		return
	case key == nil && timeout != nil:
		c.Client.Block(on)
		return
	case key == nil:
		c.Out.NullArray()
		return
	}
	count = min(count, z.Len())
	c.Out.Array(2)
	c.Out.Bulk(key)
	c.Out.Array(int(count))
	popMembers(c, &z, reverse, count, true)
}

// firstZSet opens the first of the sorted sets that isn't empty, or replies with an error; key is nil if there is none.
func firstZSet(c *Ctx, w *dataCall, keys [][]byte) (z datatype.ZSet, key []byte, ok bool) {
	for _, key := range keys {
		if !c.mayRead(key) {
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
