package family

import (
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
)

func hashExpireSpecs() []Spec {
	return []Spec{
		{Name: "hexpire", Arity: -6, Flags: flagsGrowFast, Traits: TraitSetsExpiry, Keys: At("1 RW update"), Since: "7.4.0", Summary: "Sets hash fields to expire after a number of seconds.", Run: onData(hexpireCommand)},
		{Name: "hexpireat", Arity: -6, Flags: flagsGrowFast, Traits: TraitSetsExpiry, Keys: At("1 RW update"), Since: "7.4.0", Summary: "Sets hash fields to expire at a Unix time in seconds.", Run: onData(hexpireatCommand)},
		{Name: "hexpiretime", Arity: -5, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "7.4.0", Summary: "Returns when fields expire, as Unix times in seconds.", Run: onData(hexpiretimeCommand)},
		{Name: "hpersist", Arity: -5, Flags: flagsWriteFast, Keys: At("1 RW update"), Since: "7.4.0", Summary: "Removes the expiry from hash fields.", Run: onData(hpersistCommand)},
		{Name: "hpexpire", Arity: -6, Flags: flagsGrowFast, Traits: TraitSetsExpiry, Keys: At("1 RW update"), Since: "7.4.0", Summary: "Sets hash fields to expire after a number of milliseconds.", Run: onData(hpexpireCommand)},
		{Name: "hpexpireat", Arity: -6, Flags: flagsGrowFast, Traits: TraitSetsExpiry, Keys: At("1 RW update"), Since: "7.4.0", Summary: "Sets hash fields to expire at a Unix time in milliseconds.", Run: onData(hpexpireatCommand)},
		{Name: "hpexpiretime", Arity: -5, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "7.4.0", Summary: "Returns when fields expire, as Unix times in milliseconds.", Run: onData(hpexpiretimeCommand)},
		{Name: "hpttl", Arity: -5, Traits: TraitVolatile, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "7.4.0", Summary: "Returns the milliseconds left until fields expire.", Run: onData(hpttlCommand)},
		{Name: "httl", Arity: -5, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "7.4.0", Summary: "Returns the seconds left until fields expire.", Run: onData(httlCommand)},
	}
}

const (
	errFieldsWord  = Error("ERR Mandatory argument FIELDS is missing or not at the right position")
	errFieldsCount = Error("ERR The `numfields` parameter must match the number of arguments")
	errFieldsRange = Error("ERR Number of fields must be a positive integer")
	errFieldsNone  = Error("ERR Parameter `numFields` should be greater than 0") // HEXPIRE's text for the same error.
)

// parseFields parses "FIELDS n field ...", which must be all of args, or replies with an error. args[1] must exist.
func (c *Ctx) parseFields(args [][]byte, outOfRange Error) (fields [][]byte, ok bool) {
	if !is(args[0], "FIELDS") {
		c.fail(errFieldsWord)
		return nil, false
	}
	fields = args[2:]
	switch n, ok := datatype.ParseInt(args[1]); {
	case !ok || n < 1:
		c.fail(outOfRange)
		return nil, false
	case n != int64(len(fields)):
		c.fail(errFieldsCount)
		return nil, false
	}
	return fields, true
}

func hexpireCommand(c *Ctx, w *dataCall)    { expireFields(c, w, expireEX) }
func hpexpireCommand(c *Ctx, w *dataCall)   { expireFields(c, w, expirePX) }
func hexpireatCommand(c *Ctx, w *dataCall)  { expireFields(c, w, expireEXAT) }
func hpexpireatCommand(c *Ctx, w *dataCall) { expireFields(c, w, expirePXAT) }

func expireFields(c *Ctx, w *dataCall, unit expireUnit) {
	h, ok := openHash(c, w)
	if !ok {
		return
	}
	at, ok := c.parseFieldExpiry(2, unit)
	if !ok {
		return
	}
	var when datatype.Condition
	rest := c.Args[3:]
	for ; len(rest) > 2; rest = rest[1:] { // Valkey accepts several conditions, as EXPIRE does.
		option := expireCondition(rest[0])
		if option == 0 || conditionConflict(when|option) != "" {
			break
		}
		when |= option
	}
	fields, ok := c.parseFields(rest, errFieldsNone)
	if !ok {
		return
	}
	c.Out.Array(len(fields))
	changed := false
	for _, field := range fields {
		did := h.ExpireField(field, at, when)
		changed = changed || did > 0
		c.Out.Int(int64(did))
	}
	saveIf(&h, changed, "hexpire")
}

// parseFieldExpiry parses the fields' expiry time and returns it in Unix milliseconds, or replies with an error.
func (c *Ctx) parseFieldExpiry(i int, unit expireUnit) (at int64, ok bool) {
	if at, ok = c.parseIntInRange(i, 0, math.MaxInt64, "ERR invalid expire time, must be >= 0"); !ok {
		return 0, false
	}
	if at, ok = c.expiryToUnixMS(at, unit); ok && at > datatype.FieldTimeMax {
		return 0, c.failInvalidExpiry()
	}
	return at, ok
}

func httlCommand(c *Ctx, w *dataCall)         { replyFieldTimes(c, w, c.Tx.Now(), 1000) }
func hpttlCommand(c *Ctx, w *dataCall)        { replyFieldTimes(c, w, c.Tx.Now(), 1) }
func hexpiretimeCommand(c *Ctx, w *dataCall)  { replyFieldTimes(c, w, 0, 1000) }
func hpexpiretimeCommand(c *Ctx, w *dataCall) { replyFieldTimes(c, w, 0, 1) }

// replyFieldTimes replies with each field's expiry time minus after, in units of unit milliseconds and rounded up. The
// reply is -1 for a field without an expiry, and -2 for a missing field.
func replyFieldTimes(c *Ctx, w *dataCall, after, unit int64) {
	eachField(c, w, func(h *datatype.Hash, field []byte) int64 {
		switch ms, ok := h.FieldExpiry(field); {
		case !ok:
			return -2
		case ms == 0:
			return -1
		default:
			return (ms - after + unit - 1) / unit
		}
	})
}

func hpersistCommand(c *Ctx, w *dataCall) {
	persisted := false
	h := eachField(c, w, func(h *datatype.Hash, field []byte) int64 {
		switch ms, ok := h.FieldExpiry(field); {
		case !ok:
			return -2
		case ms == 0:
			return -1
		}
		h.PersistField(field)
		persisted = true
		return 1
	})
	saveIf(&h, persisted, "hpersist")
}

// eachField calls do for each field in "key FIELDS n field ...", replies with the results, and returns the hash.
func eachField(c *Ctx, w *dataCall, do func(h *datatype.Hash, field []byte) int64) (h datatype.Hash) {
	h, ok := openHash(c, w)
	if !ok {
		return h
	}
	fields, ok := c.parseFields(c.Args[2:], errFieldsRange)
	if !ok {
		return h
	}
	c.Out.Array(len(fields))
	for _, field := range fields {
		c.Out.Int(do(&h, field))
	}
	return h
}
