package family

import (
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
)

func dumpSpecs() []Spec {
	return []Spec{
		{Name: "dump", Arity: 2, Flags: flagsRead, Keys: At("1 RO access"), Since: "2.6.0", Summary: "Serializes a key's value in a format that RESTORE accepts, in Atoll and in Redis.", Run: onData(dumpCommand)},
		{Name: "restore", Arity: -4, Flags: flagsGrow, Keys: At("1 OW update"), Since: "2.6.0", Summary: "Creates a key from a value that DUMP serialized.", Run: onData(restoreCommand), Unsent: restoreUnsent},
	}
}

func dumpCommand(c *Ctx, w *dataCall) {
	w.DumpRules = c.Internal
	size, parts, ok := w.DumpInParts(c.Args[1], func(n int) bool {
		w.Tx.ChargeBuffer(n)
		return c.Out.checkLimit(n)
	})
	if !ok {
		c.Out.Null()
		return
	}
	c.Out.BulkFromParts(int64(size), func(yield func([]byte) bool) {
		for _, part := range parts {
			store.WorkBudget(w.Tx).Spend(work.Compute(len(part))) // The reply's memory is new, so each page faults.
			if !yield(part) {
				return
			}
		}
	})
}

// restoreUnsent estimates, for the quota check, how many bytes RESTORE stores beyond the size of its payload, which may
// be compressed.
func restoreUnsent(tx *store.Tx, _ int, args [][]byte) (keys, bytes int64) {
	d, err := datatype.Space{Tx: tx}.OpenDump(args[3])
	if err != nil {
		return 0, 0
	}
	d.ChargeTo(tx)
	return 0, max(0, d.StoredBytesAt(args[1])-int64(len(args[3])))
}

// restoreOptions holds the options of RESTORE.
type restoreOptions struct {
	replace, absolute bool
	idle, frequency   bool
	access            int64 // The argument of IDLETIME or FREQ.
}

// parse reads the options, or replies with an error.
func (o *restoreOptions) parse(c *Ctx) bool {
	for i := 4; i < len(c.Args); i++ {
		arg, more := c.Args[i], i+1 < len(c.Args)
		switch {
		case is(arg, "REPLACE"):
			o.replace = true
		case is(arg, "ABSTTL"):
			o.absolute = true
		case is(arg, "IDLETIME") && more && !o.frequency:
			i++
			if o.access, o.idle = c.parseIntInRange(i, 0, math.MaxInt64, "ERR Invalid IDLETIME value, must be >= 0"); !o.idle {
				return false
			}
		case is(arg, "FREQ") && more && !o.idle:
			i++
			if o.access, o.frequency = c.parseIntInRange(i, 0, 255, "ERR Invalid FREQ value, must be >= 0 and <= 255"); !o.frequency {
				return false
			}
		default:
			c.fail(ErrSyntax)
			return false
		}
	}
	return true
}

// restoreAppend implements RESTORE key 0 payload APPEND, by which an import sends a large time series in pieces.
func restoreAppend(c *Ctx, w *dataCall) {
	d, err := w.OpenDump(c.Args[3])
	if err == nil {
		err = w.AppendSamples(c.Args[1], d)
	}
	if err != nil {
		c.Fail(err)
		return
	}
	c.Out.OK()
}

func restoreCommand(c *Ctx, w *dataCall) {
	if len(c.Args) == 5 && is(c.Args[4], "APPEND") && string(c.Args[2]) == "0" {
		restoreAppend(c, w)
		return
	}
	var o restoreOptions
	if !o.parse(c) {
		return
	}
	key := c.Args[1]
	if !o.replace && w.Exists(key) {
		c.fail(errBusyKey)
		return
	}
	at, ok := c.parseIntInRange(2, 0, math.MaxInt64, "ERR Invalid TTL value, must be >= 0")
	if !ok {
		return
	}
	d, err := w.OpenDump(c.Args[3])
	if err == nil {
		err = c.CheckTypeSupported(d.Type())
	}
	if err != nil {
		c.Fail(err)
		return
	}
	if at != 0 && !o.absolute {
		at += c.Tx.Now() // As in Redis, this may overflow, and the key then counts as expired.
	}
	w.DumpRules, w.AllSlots = c.Internal, c.AllSlots
	if err := w.Restore(key, d, at); err != nil {
		c.Fail(err)
		return
	}
	switch {
	case o.idle:
		c.Tx.SetIdleSeconds(c.DB, key, o.access)
	case o.frequency:
		c.Tx.SetFrequency(c.DB, key, o.access)
	}
	c.Out.OK()
}
