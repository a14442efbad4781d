package family

import "github.com/atolldb/atoll/datanode/datatype"

func objectSpecs() []Spec {
	return []Spec{
		{Name: "encoding", Arity: 3, Flags: flagsRead, Keys: At("2 RO"), Since: "2.2.3", Summary: "Returns the encoding that Redis would use for the value.", Run: onDataWithoutEvents(objectEncodingCommand)},
		{Name: "freq", Arity: 3, Flags: flagsRead, Keys: At("2 RO"), Since: "4.0.0", Summary: "Fails for an existing key, as Redis does when it doesn't track access frequency.", Run: onDataWithoutEvents(objectFreqCommand)},
		Help("6.2.0"),
		{Name: "idletime", Arity: 3, Flags: flagsRead, Keys: At("2 RO"), Since: "2.2.3", Summary: "Returns 0 for an existing key, because access times aren't tracked.", Run: onDataWithoutEvents(objectIdletimeCommand)},
		{Name: "refcount", Arity: 3, Flags: flagsRead, Keys: At("2 RO"), Since: "2.2.3", Summary: "Returns 1 for an existing key, because values are never shared.", Run: onDataWithoutEvents(objectRefcountCommand)},
	}
}

// onDataWithoutEvents is like onData, but suppresses keyspace events. As in Redis, OBJECT on a missing key causes no
// keymiss event.
func onDataWithoutEvents(run func(*Ctx, *dataCall)) func(*Ctx) {
	return onData(func(c *Ctx, w *dataCall) {
		w.Events = nil
		run(c, w)
	})
}

func objectEncodingCommand(c *Ctx, w *dataCall) {
	if row, ok := w.Row(c.Args[2]); ok {
		c.Out.BulkString(datatype.Encoding(row))
	} else {
		c.Out.Null()
	}
}

func objectRefcountCommand(c *Ctx, w *dataCall) { c.Out.intOrNull(1, w.Exists(c.Args[2])) }
func objectIdletimeCommand(c *Ctx, w *dataCall) { c.Out.intOrNull(0, w.Exists(c.Args[2])) }

func objectFreqCommand(c *Ctx, w *dataCall) {
	if !w.Exists(c.Args[2]) {
		c.Out.Null()
		return
	}
	c.fail("ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.")
}
