package family

import (
	"github.com/atolldb/atoll/datanode/store"
)

func objectSpecs() []Spec {
	return []Spec{
		{Name: "encoding", Arity: 3, Flags: flagsRead, Keys: At("2 RO"), Since: "2.2.3", Summary: "Returns the encoding that Redis would use for the value.", Run: onDataWithoutEvents(objectEncodingCommand)},
		{Name: "freq", Arity: 3, Flags: flagsRead, Keys: At("2 RO"), Since: "4.0.0", Summary: "Returns how often a key is accessed, on a logarithmic scale. It needs an LFU eviction policy.", Run: onDataWithoutEvents(objectFreqCommand)},
		Help("6.2.0"),
		{Name: "idletime", Arity: 3, Flags: flagsRead, Keys: At("2 RO"), Since: "2.2.3", Summary: "Returns the seconds since a key was accessed, or 0 in a namespace without an eviction policy.", Run: onDataWithoutEvents(objectIdletimeCommand)},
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
		c.Out.BulkString(w.Limits.Encoding(row))
	} else {
		c.Out.Null()
	}
}

func objectRefcountCommand(c *Ctx, w *dataCall) { c.Out.intOrNull(1, w.Exists(c.Args[2])) }

const policyNote = " Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust."

func objectIdletimeCommand(c *Ctx, w *dataCall) {
	objectAccess(c, w, c.Tx.IdleSeconds, "ERR An LFU maxmemory policy is selected, idle time not tracked."+policyNote)
}

func objectFreqCommand(c *Ctx, w *dataCall) {
	objectAccess(c, w, c.Tx.Frequency, "ERR An LFU maxmemory policy is not selected, access frequency not tracked."+policyNote)
}

// objectAccess replies with what the namespace's eviction policy has recorded about a key, or with untracked.
func objectAccess(c *Ctx, w *dataCall, recorded func(store.DB, []byte) (int64, bool), untracked Error) {
	if !w.Exists(c.Args[2]) {
		c.Out.Null()
	} else if n, ok := recorded(c.DB, c.Args[2]); ok {
		c.Out.Int(n)
	} else {
		c.fail(untracked)
	}
}
