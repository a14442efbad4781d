package family

import (
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// hashExSpecs returns the commands that read or write hash fields together with an expiry.
func hashExSpecs() []Spec {
	return []Spec{
		{Name: "hgetdel", Arity: -5, Flags: flagsWriteFast, Keys: At("1 RW access delete"), Members: At("4..-1"), Since: "8.0.0", Summary: "Reads fields and deletes them.", Run: onData(hgetdelCommand)},
		{Name: "hgetex", Arity: -5, Flags: flagsWriteFast, Keys: At("1 RW access update"), Since: "8.0.0", Summary: "Reads fields and changes when they expire.", Run: onData(hgetexCommand), Grows: hgetexGrows},
		{Name: "hsetex", Arity: -6, Flags: flagsGrowFast, Keys: At("1 RW update"), Names: At("FIELDS>2%2#"), Since: "8.0.0", Summary: "Writes fields, optionally with an expiry or a condition.", Run: onData(hsetexCommand)},
		{Name: "hsetexpire", Arity: -5, Flags: flagsGrowFast, Keys: At("1 RW update"), Names: At("3..-1%2"), Members: At("3..-1%2"), Since: "none", Summary: "Kvrocks' form of HSET followed by EXPIRE: the whole key expires.", Run: onData(hsetexpireCommand)},
	}
}

// fieldOptions are the arguments of HSETEX and HGETEX. They may come in any order, as in Redis 8.4 and later.
type fieldOptions struct {
	fields                [][]byte // For HSETEX, each field is followed by its value.
	absent, present       bool     // FNX, FXX
	keyAbsent, keyPresent bool     // Valkey's NX, XX
	keepTTL               bool
	persist               bool
	expires               bool
	at                    int64 // Unix milliseconds
}

// parse parses the arguments after the key, or replies with an error. set is true for HSETEX, and false for HGETEX.
func (o *fieldOptions) parse(c *Ctx, set bool) bool {
	step, noExpiry := 1, "PERSIST"
	if set {
		step, noExpiry = 2, "KEEPTTL"
	}
	for i := 2; i < len(c.Args); i++ {
		arg := c.Args[i]
		unit, ok := expireWord(arg), false
		switch {
		case is(arg, "FIELDS"):
			ok = o.parseFields(c, i, step)
			i += 1 + len(o.fields)
		case set && (is(arg, "FNX") || is(arg, "FXX")):
			if ok = !o.absent && !o.present; !ok {
				c.fail("ERR Only one of FXX or FNX arguments can be specified")
			}
			o.absent, o.present = is(arg, "FNX"), is(arg, "FXX")
		case set && (is(arg, "NX") && !o.keyPresent || is(arg, "XX") && !o.keyAbsent):
			o.keyAbsent, o.keyPresent, ok = is(arg, "NX"), is(arg, "XX"), true
		case unit == expireUnknown && !is(arg, noExpiry):
			c.Out.Error("ERR unknown argument: " + string(arg[:min(len(arg), 128)]))
		case o.expires || o.keepTTL || o.persist:
			c.Out.Error("ERR Only one of EX, PX, EXAT, PXAT or " + noExpiry + " arguments can be specified")
		case unit == expireUnknown:
			o.keepTTL, o.persist, ok = set, !set, true
		case i+1 == len(c.Args):
			c.fail("ERR missing expire time")
		default:
			i++
			o.at, ok = c.parseFieldExpiry(i, unit)
			o.expires = true
		}
		if !ok {
			return false
		}
	}
	if o.fields == nil {
		c.fail("ERR missing FIELDS argument")
	}
	return o.fields != nil
}

// parseFields reads "FIELDS n field ..." at Args[at], with step arguments for each field, or replies with an error.
func (o *fieldOptions) parseFields(c *Ctx, at, step int) bool {
	if o.fields != nil {
		c.fail("ERR FIELDS keyword specified multiple times")
		return false
	}
	if at+1 == len(c.Args) {
		c.failArity()
		return false
	}
	rest := c.Args[at+2:]
	switch n, ok := datatype.ParseInt(c.Args[at+1]); {
	case !ok || n < 1 || n > math.MaxInt32:
		c.fail("ERR invalid number of fields")
	case n > int64(len(rest)/step):
		c.fail("ERR wrong number of arguments")
	default:
		o.fields = rest[:int(n)*step]
	}
	return o.fields != nil
}

// expiryEvent returns the keyspace event for setting the expiry. A time in the past deletes the fields.
func (o *fieldOptions) expiryEvent(c *Ctx) string {
	if o.at <= c.Tx.Now() {
		return "hdel"
	}
	return "hexpire"
}

func hsetexCommand(c *Ctx, w *dataCall) {
	var o fieldOptions
	if !o.parse(c, true) {
		return
	}
	h, ok := openHash(c, w)
	if !ok {
		return
	}
	if o.keyAbsent && !h.Empty() || o.keyPresent && h.Empty() {
		c.Out.Int(0)
		return
	}
	for i := 0; i < len(o.fields) && (o.absent || o.present); i += 2 {
		if _, there := h.FieldExpiry(o.fields[i]); there != o.present {
			c.Out.Int(0)
			return
		}
	}
	for i := 0; i < len(o.fields); i += 2 {
		field, value := o.fields[i], o.fields[i+1]
		if o.keepTTL {
			h.SetKeepTTL(field, value)
		} else {
			h.Set(field, value)
		}
		if o.expires {
			h.ExpireField(field, o.at, 0)
		}
	}
	key, gone := c.Args[1], h.Save()
	w.Notify("hset", key)
	if o.expires {
		w.Notify(o.expiryEvent(c), key)
	}
	if gone {
		w.Notify("del", key)
	}
	c.Out.Int(1)
}

func hsetexpireCommand(c *Ctx, w *dataCall) {
	seconds, ok := c.parseIntAtLeast(2, 0, ErrNotInteger)
	if !ok {
		return
	}
	if len(c.Args)%2 == 0 {
		c.fail("ERR Invalid number of arguments: field-value pairs must be complete")
		return
	}
	at, ok := c.expiryToUnixMS(seconds, expireEX)
	if !ok {
		return
	}
	if _, ok := setFields(c, w, c.Args[3:]); ok {
		w.Expire(c.Args[1], at, 0)
		c.Out.OK()
	}
}

func hgetexCommand(c *Ctx, w *dataCall) {
	h, ok := openHash(c, w)
	var o fieldOptions
	if !ok || !o.parse(c, false) {
		return
	}
	event := "hpersist"
	if o.expires {
		event = o.expiryEvent(c)
	}
	changed := replyAndChange(c, &h, o.fields, event == "hdel", func(field []byte) bool {
		if o.expires {
			return h.ExpireField(field, o.at, 0) > 0
		}
		if !o.persist {
			return false
		}
		ms, _ := h.FieldExpiry(field)
		if ms != 0 {
			h.PersistField(field)
		}
		return ms != 0
	})
	saveIf(&h, changed, event)
}

// hgetexGrows returns the bytes that HGETEX adds by giving fields their first expiry. Reading a field or changing an
// existing expiry adds nothing, and so is allowed in a full namespace.
func hgetexGrows(tx *store.Tx, db int, args [][]byte) (bytes int64, names [][]byte) {
	const timeRowsBytes = 32 // Size of an expiry's two rows, not counting the field name in each.
	fields := args[4:]
	switch n, _ := datatype.ParseInt(args[3]); {
	case expireWord(args[2]) != expireUnknown && len(args) > 6:
		fields = args[6:]
	case n > 0 && n == int64(len(fields)-2): // The option follows the fields.
		fields = fields[:n]
	default:
		return 0, nil
	}
	h, err := datatype.Space{Tx: tx, DB: tx.DB(db), Buf: new(datatype.Buffers)}.Hash(args[1])
	if err != nil {
		return 0, nil
	}
	for _, field := range fields {
		if ms, there := h.FieldExpiry(field); there && ms == 0 {
			bytes += 2*int64(len(field)) + timeRowsBytes
		}
	}
	return bytes, nil
}

func hgetdelCommand(c *Ctx, w *dataCall) {
	h, ok := openHash(c, w)
	if !ok {
		return
	}
	if fields, ok := c.parseFields(c.Args[2:], errFieldsRange); ok {
		saveIf(&h, replyAndChange(c, &h, fields, true, h.Delete), "hdel")
	}
}

// replyAndChange replies with the values of the fields, and then calls change on each field. It reports whether any
// call changed something. If the reply exceeds the output limit, nothing is changed. Set deletes if change deletes the
// field, so that a repeated field is null the second time.
func replyAndChange(c *Ctx, h *datatype.Hash, fields [][]byte, deletes bool, change func(field []byte) bool) (changed bool) {
	c.Out.Array(len(fields))
	seen := map[string]bool{}
	for _, field := range fields {
		if seen[string(field)] {
			c.Out.Null()
		} else {
			c.Out.bulkOrNull(h.Get(field))
		}
		if c.Out.Overflowed() {
			return false
		}
		if deletes {
			c.Tx.ChargeWorking(mapEntryBytes + len(field))
			seen[string(field)] = true
		}
	}
	for _, field := range fields {
		changed = change(field) || changed
	}
	return changed
}
