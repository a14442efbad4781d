package family

import "github.com/atolldb/atoll/datanode/datatype"

func objectSpecs() []Spec {
	return []Spec{
		{Name: "encoding", Arity: 3, Flags: flagsRead, Keys: At("2 RO"), Since: "2.2.3", Summary: "Names the encoding that Redis would use for the value.", Run: onDataWithoutEvents(objectEncodingCommand)},
		{Name: "freq", Arity: 3, Flags: flagsRead, Keys: At("2 RO"), Since: "4.0.0", Summary: "Fails on a key, as in a Redis that doesn't count accesses.", Run: onDataWithoutEvents(objectFreqCommand)},
		Help("6.2.0"),
		{Name: "idletime", Arity: 3, Flags: flagsRead, Keys: At("2 RO"), Since: "2.2.3", Summary: "Answers 0 for a key: times of reads aren't kept.", Run: onDataWithoutEvents(objectIdletimeCommand)},
		{Name: "refcount", Arity: 3, Flags: flagsRead, Keys: At("2 RO"), Since: "2.2.3", Summary: "Answers 1 for a key: no value is shared.", Run: onDataWithoutEvents(objectRefcountCommand)},
	}
}

// onDataWithoutEvents is onData for a command that nobody is told of: as in Redis, to ask about a key that isn't there is no miss of it.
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

// A value on disk is shared by nobody.
func objectRefcountCommand(c *Ctx, w *dataCall) { replyIfThere(c, w, 1) }

// When a key was read last isn't kept: clients that ask learn that it was now.
func objectIdletimeCommand(c *Ctx, w *dataCall) { replyIfThere(c, w, 0) }

func replyIfThere(c *Ctx, w *dataCall, n int64) {
	if w.Exists(c.Args[2]) {
		c.Out.Int(n)
	} else {
		c.Out.Null()
	}
}

func objectFreqCommand(c *Ctx, w *dataCall) {
	if !w.Exists(c.Args[2]) {
		c.Out.Null()
		return
	}
	c.fail("ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.")
}
