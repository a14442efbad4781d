package family

import "github.com/atolldb/atoll/datanode/store"

// listBlockSpecs returns the blocking list commands.
func listBlockSpecs() []Spec {
	const pops = FlagWrite | FlagBlocking
	return []Spec{
		{Name: "blmove", Arity: 6, Flags: pops | FlagDenyOOM, Keys: At("1 RW access delete; 2 RW insert"), Since: "6.2.0", Summary: "Like LMOVE, but blocks while the source is empty.", Run: onData(blmoveCommand)},
		{Name: "blmpop", Arity: -5, Flags: FlagWrite | FlagBlocking, Keys: At("2# RW access delete"), Since: "7.0.0", Summary: "Like LMPOP, but blocks while all lists are empty.", Run: onData(blmpopCommand)},
		{Name: "blpop", Arity: -3, Flags: pops, Keys: At("1..-2 RW access delete"), Since: "2.0.0", Summary: "Pops the head of the first non-empty list, blocking while all are empty.", Run: onData(blpopCommand)},
		{Name: "brpop", Arity: -3, Flags: pops, Keys: At("1..-2 RW access delete"), Since: "2.0.0", Summary: "Pops the tail of the first non-empty list, blocking while all are empty.", Run: onData(brpopCommand)},
		{Name: "brpoplpush", Arity: 4, Flags: pops | FlagDenyOOM, Keys: At("1 RW access delete; 2 RW insert"), Since: "2.2.0", Summary: "Old form of BLMOVE, from tail to head.", Run: onData(brpoplpushCommand)},
	}
}

func blpopCommand(c *Ctx, w *dataCall) { bpop(c, w, true) }
func brpopCommand(c *Ctx, w *dataCall) { bpop(c, w, false) }

func bpop(c *Ctx, w *dataCall, front bool) {
	last := len(c.Args) - 1
	timeout, ok := c.parseTimeout(c.Args[last])
	if !ok {
		return
	}
	l, key, ok := firstList(c, w, c.Args[1:last])
	switch {
	case !ok:
	case key == nil:
		c.Client.Block(On{Keys: c.Args[1:last], Type: store.TypeList, Timeout: timeout, None: (*Reply).NullArray})
	default:
		c.Out.Array(2)
		c.Out.Bulk(key)
		popOne(c, &l, front)
	}
}

func blmoveCommand(c *Ctx, w *dataCall) { lmove(c, w, c.Args[5]) }

func brpoplpushCommand(c *Ctx, w *dataCall) { move(c, w, false, true, c.Args[3]) }

func blmpopCommand(c *Ctx, w *dataCall) { lmpop(c, w, 2, c.Args[1]) }
