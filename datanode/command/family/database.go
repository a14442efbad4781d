package family

import (
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

const errMoveX = Error("ERR MOVEX is not supported, because no command may reach another namespace: DUMP the key, RESTORE it on a connection with the other token, and then DEL it")

func databaseSpecs() []Spec {
	return []Spec{
		// DBSIZE must run in a batch of its own, because the key count doesn't include a batch's uncommitted writes.
		{Name: "dbsize", Arity: 1, Traits: TraitAddressesNode | TraitAPI, Flags: flagsReadFast, Since: "1.0.0", Summary: "Counts the keys of the selected database.", Run: onData(dbsizeCommand), Subs: []Spec{
			Help("none"),
			{Name: "scan", Arity: 2, Flags: flagsReadFast, Since: "none", Summary: "Does nothing. In Kvrocks it recounts the keys, but Atoll's DBSIZE is always exact.", Run: func(c *Ctx) { c.Out.OK() }},
		}},
		{Name: "flushall", Arity: -1, Kind: KindFlush, Traits: TraitAddressesNode, Flags: FlagWrite | FlagExclusive, Since: "1.0.0", Summary: "Deletes every key of the namespace, in all databases.", Run: onData(flushallCommand)},
		{Name: "flushdb", Arity: -1, Kind: KindFlush, Traits: TraitAddressesNode, Flags: FlagWrite | FlagExclusive, Since: "1.0.0", Summary: "Deletes every key of the selected database.", Run: onData(flushdbCommand)},
		{Name: "movex", Arity: 3, Flags: FlagSession, Since: "none", Summary: "Always fails. In Kvrocks it moves a key to another namespace.", Run: func(c *Ctx) { c.fail(errMoveX) }},
		{Name: "unflush", Arity: -1, Kind: KindUnflush, Traits: TraitAddressesNode, Flags: FlagWrite | FlagExclusive, Since: "none", Summary: "Recovers the data that FLUSHALL or FLUSHDB deleted.", Run: onData(unflushCommand), Exchange: unflushExchange, CountsKeys: true},
		{Name: "swapdb", Arity: 3, Kind: KindSwapDB, Traits: TraitAddressesNode, Flags: FlagWrite | FlagFast | FlagExclusive, Since: "4.0.0", Summary: "Exchanges the contents of two databases, for all clients at once.", Run: onData(swapdbCommand)},
	}
}

func dbsizeCommand(c *Ctx, w *dataCall) { c.Out.Int(w.Tx.Counters(w.DB).Keys) }

func flushdbCommand(c *Ctx, w *dataCall) {
	if flushOptions(c) {
		w.Tx.FlushDB(w.DB)
		c.Out.OK()
	}
}

func flushallCommand(c *Ctx, w *dataCall) {
	if flushOptions(c) {
		w.Tx.FlushAll()
		c.Out.OK()
	}
}

// flushOptions validates the option of FLUSHDB and FLUSHALL, or replies with an error. ASYNC and SYNC are equivalent: a
// flush takes constant time, and its rows are deleted in the background.
func flushOptions(c *Ctx) bool {
	if len(c.Args) == 1 || len(c.Args) == 2 && (is(c.Args[1], "SYNC") || is(c.Args[1], "ASYNC")) {
		return true
	}
	c.fail(ErrSyntax)
	return false
}

func swapdbCommand(c *Ctx, w *dataCall) {
	var dbs [2]int
	for i, which := range [...]Error{"ERR invalid first DB index", "ERR invalid second DB index"} {
		n, ok := datatype.ParseInt(c.Args[1+i])
		if !ok || n < math.MinInt32 || n > math.MaxInt32 {
			c.fail(which)
			return
		}
		dbs[i] = int(n)
	}
	for _, n := range dbs {
		if n < 0 || n >= store.Databases {
			c.fail(ErrDBIndex)
			return
		}
	}
	w.Tx.SwapDB(w.Tx.DB(dbs[0]), w.Tx.DB(dbs[1]))
	c.Out.OK()
}

// ParseDB parses a database number. If it is invalid, refusal is the error reply.
func ParseDB(b []byte) (n int, refusal Error) {
	i, ok := datatype.ParseInt(b)
	switch {
	case !ok:
		return 0, ErrNotInteger
	case i < math.MinInt32 || i > math.MaxInt32:
		return 0, errIntRange
	case i < 0 || i >= store.Databases:
		return 0, ErrDBIndex
	}
	return int(i), ""
}
