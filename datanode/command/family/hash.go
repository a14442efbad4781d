package family

import (
	"errors"
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

func hashSpecs() []Spec {
	return []Spec{
		{Name: "hdel", Arity: -3, Flags: flagsWriteFast | FlagMetaOnly, Keys: At("1 RW delete"), Members: At("2..-1"), Since: "2.0.0", Summary: "Removes fields from a hash, and deletes the key if none remain.", Run: onData(hdelCommand)},
		{Name: "hexists", Arity: 3, Flags: flagsReadFast, Keys: At("1 RO"), Members: At("2"), Since: "2.0.0", Summary: "Checks whether a hash has a field.", Run: onData(hexistsCommand)},
		{Name: "hget", Arity: 3, Flags: flagsReadFast, Keys: At("1 RO access"), Members: At("2"), Since: "2.0.0", Summary: "Reads one field of a hash.", Run: onData(hgetCommand)},
		{Name: "hgetall", Arity: 2, Flags: flagsRead, Keys: At("1 RO access"), Since: "2.0.0", Summary: "Lists all fields with their values.", Run: onData(hgetallCommand)},
		{Name: "hincrby", Arity: 4, Flags: flagsGrowFast, Keys: At("1 RW access update"), Names: At("2"), Members: At("2"), Since: "2.0.0", Summary: "Adds an integer to a field's value. A missing field counts as 0.", Run: onData(hincrbyCommand)},
		{Name: "hincrbyfloat", Arity: 4, Flags: flagsGrowFast, Keys: At("1 RW access update"), Names: At("2"), Since: "2.6.0", Summary: "Adds a floating-point number to a field's value. A missing field counts as 0.", Run: onData(hincrbyfloatCommand), Unsent: hincrbyfloatUnsent},
		{Name: "hkeys", Arity: 2, Flags: flagsRead, Keys: At("1 RO access"), Since: "2.0.0", Summary: "Lists the fields without their values.", Run: onData(hkeysCommand)},
		{Name: "hlen", Arity: 2, Flags: flagsReadFast, Keys: At("1 RO"), Since: "2.0.0", Summary: "Counts the fields of a hash.", Run: onData(hlenCommand)},
		{Name: "hmget", Arity: -3, Flags: flagsReadFast, Keys: At("1 RO access"), Members: At("2..-1"), Since: "2.0.0", Summary: "Reads several fields, with nil for each missing field.", Run: onData(hmgetCommand)},
		{Name: "hmset", Arity: -4, Flags: flagsGrowFast | FlagMetaOnly, Keys: At("1 RW update"), Names: At("2..-1%2"), Members: At("2..-1%2"), Since: "2.0.0", Summary: "Old form of HSET that replies OK.", Run: onData(hmsetCommand)},
		{Name: "hrandfield", Arity: -2, Traits: TraitVolatile, Flags: flagsRead, Keys: At("1 RO access"), Since: "6.2.0", Summary: "Picks fields at random, optionally with their values.", Run: onData(hrandfieldCommand)},
		{Name: "hrangebylex", Arity: -4, Flags: flagsRead, Keys: At("1 RO access"), Since: "none", Summary: "Lists the fields in a lexicographic range with their values. It reads the whole hash.", Run: onData(hrangebylexCommand)},
		{Name: "hscan", Arity: -3, Flags: flagsRead, Keys: At("1 RO access"), Since: "2.8.0", Summary: "Lists a hash's fields and values incrementally, with a cursor.", Run: onData(hscanCommand)},
		{Name: "hset", Arity: -4, Flags: flagsGrowFast | FlagMetaOnly, Keys: At("1 RW update"), Names: At("2..-1%2"), Members: At("2..-1%2"), Since: "2.0.0", Summary: "Writes fields and counts the new ones.", Run: onData(hsetCommand)},
		{Name: "hsetnx", Arity: -4, Flags: flagsGrowFast, Keys: At("1 RW insert"), Names: At("2..-1%2"), Members: At("2..-1%2"), Since: "2.0.0", Summary: "Writes the fields that don't exist yet, and counts them.", Run: onData(hsetnxCommand)},
		{Name: "hstrlen", Arity: 3, Flags: flagsReadFast, Keys: At("1 RO"), Since: "3.2.0", Summary: "Returns the length of a field's value in bytes.", Run: onData(hstrlenCommand)},
		{Name: "hvals", Arity: 2, Flags: flagsRead, Keys: At("1 RO access"), Since: "2.0.0", Summary: "Lists the values without their fields.", Run: onData(hvalsCommand)},
	}
}

// openHash opens the hash at the command's key, or replies with an error.
func openHash(c *Ctx, w *dataCall) (datatype.Hash, bool) {
	h, err := w.Hash(c.Args[1])
	if err != nil {
		c.Fail(err)
	}
	return h, err == nil
}

func hsetCommand(c *Ctx, w *dataCall) {
	if created, ok := setFields(c, w, c.Args[2:]); ok {
		c.Out.Int(created)
	}
}

func hmsetCommand(c *Ctx, w *dataCall) {
	if _, ok := setFields(c, w, c.Args[2:]); ok {
		c.Out.OK()
	}
}

// setFields writes pairs of a field and its value to the hash in Args[1], or replies with an error.
func setFields(c *Ctx, w *dataCall, pairs [][]byte) (created int64, ok bool) {
	if len(pairs)%2 != 0 {
		c.failArity()
		return 0, false
	}
	h, ok := openHash(c, w)
	if !ok {
		return 0, false
	}
	for i := 0; i < len(pairs); i += 2 {
		created += bit(h.Set(pairs[i], pairs[i+1]))
	}
	h.SaveAndNotify("hset")
	return created, true
}

// hsetnxCommand takes several fields, as in Kvrocks. It goes backwards, so that a repeated field gets its last value.
func hsetnxCommand(c *Ctx, w *dataCall) {
	if len(c.Args)%2 != 0 {
		c.failArity()
		return
	}
	h, ok := openHash(c, w)
	if !ok {
		return
	}
	var created int64
	for i := len(c.Args) - 2; i >= 2; i -= 2 {
		if _, there := h.Get(c.Args[i]); !there {
			h.Set(c.Args[i], c.Args[i+1])
			created++
		}
	}
	if created > 0 {
		h.SaveAndNotify("hset")
	}
	c.Out.Int(created)
}

func hgetCommand(c *Ctx, w *dataCall) {
	if h, ok := openHash(c, w); ok {
		c.Out.bulkOrNull(h.Get(c.Args[2]))
	}
}

func hmgetCommand(c *Ctx, w *dataCall) {
	h, ok := openHash(c, w)
	if !ok {
		return
	}
	c.Out.Array(len(c.Args) - 2)
	for _, field := range c.Args[2:] {
		if c.Out.Overflowed() {
			return // Repeated fields can make the reply arbitrarily large.
		}
		c.Out.bulkOrNull(h.Get(field))
	}
}

func hexistsCommand(c *Ctx, w *dataCall) {
	if h, ok := openHash(c, w); ok {
		_, there := h.Get(c.Args[2])
		c.Out.Int(bit(there))
	}
}

func hstrlenCommand(c *Ctx, w *dataCall) {
	if h, ok := openHash(c, w); ok {
		value, _ := h.Get(c.Args[2])
		c.Out.Int(int64(len(value)))
	}
}

func hlenCommand(c *Ctx, w *dataCall) {
	if h, ok := openHash(c, w); ok {
		c.Out.Int(h.Len())
	}
}

// saveIf saves a hash, and emits the keyspace event only if the command has changed it. Even an unchanged hash must be
// saved, because expired fields may have been removed.
func saveIf(h *datatype.Hash, changed bool, event string) {
	if changed {
		h.SaveAndNotify(event)
		return
	}
	h.Save()
}

func hdelCommand(c *Ctx, w *dataCall) {
	h, ok := openHash(c, w)
	if !ok {
		return
	}
	var deleted int64
	for _, field := range c.Args[2:] {
		deleted += bit(h.Delete(field))
	}
	saveIf(&h, deleted > 0, "hdel")
	c.Out.Int(deleted)
}

func hgetallCommand(c *Ctx, w *dataCall) {
	if h, ok := openHash(c, w); ok {
		c.Out.Map(int(h.Len()))
		h.Each(func(field, value []byte) bool {
			c.Out.Bulk(field)
			c.Out.Bulk(value)
			return !c.Out.Overflowed()
		})
	}
}

func hkeysCommand(c *Ctx, w *dataCall) {
	if h, ok := openHash(c, w); ok {
		c.Out.Array(int(h.Len()))
		h.Each(func(field, _ []byte) bool {
			c.Out.Bulk(field)
			return !c.Out.Overflowed()
		})
	}
}

func hvalsCommand(c *Ctx, w *dataCall) {
	if h, ok := openHash(c, w); ok {
		c.Out.Array(int(h.Len()))
		h.Each(func(_, value []byte) bool {
			c.Out.Bulk(value)
			return !c.Out.Overflowed()
		})
	}
}

func hincrbyCommand(c *Ctx, w *dataCall) {
	delta, ok := c.parseInt(3)
	if !ok {
		return
	}
	h, ok := openHash(c, w)
	if !ok {
		return
	}
	sum, err := h.Increment(c.Args[2], delta)
	if errors.Is(err, datatype.ErrNotInteger) {
		err = errHashInteger
	}
	if err == nil {
		h.SaveAndNotify("hincrby")
	}
	c.replyInt(sum, err)
}

// hincrbyfloatUnsent returns how much the field's value grows. The sum is stored without an exponent, so it can be much
// longer than the arguments.
func hincrbyfloatUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	h, err := datatype.Space{Tx: tx, DB: tx.DB(db), Limits: &datatype.DefaultLimits, Buf: new(datatype.Buffers)}.Hash(args[1])
	if err != nil {
		return 0, 0
	}
	value, ok := h.Get(args[2])
	if !ok {
		value = nil
	}
	return 0, floatGrowth(value, args[3])
}

func hincrbyfloatCommand(c *Ctx, w *dataCall) {
	if f, ok := datatype.ParseFloat(c.Args[3]); ok && math.IsInf(f, 0) {
		c.fail(errNotFinite)
		return
	}
	if !datatype.ValidLongDouble(c.Args[3]) {
		c.fail(errNotFloat)
		return
	}
	h, ok := openHash(c, w)
	if !ok {
		return
	}
	sum, err := h.IncrementFloat(c.Args[2], c.Args[3])
	switch {
	case errors.Is(err, datatype.ErrNotFloat):
		c.fail(errHashFloat)
	case err != nil:
		c.Fail(err)
	default:
		c.Out.Bulk(sum)
		h.SaveAndNotify("hincrbyfloat")
	}
}

// hrandfieldCommand replies with one random field, with up to count distinct fields, or, for a negative count, with
// -count fields that may repeat.
func hrandfieldCommand(c *Ctx, w *dataCall) {
	o, ok := parseRandom(c, "WITHVALUES")
	if !ok {
		return
	}
	h, ok := openHash(c, w)
	if !ok {
		return
	}
	r := randomSource{n: h.Len(), walk: h.Each}
	if h.IsLarge() {
		r.pick = func() (field, value []byte, ok bool) {
			field = h.RandomMember(c.random)
			value, ok = h.Get(field)
			return field, value, ok
		}
	}
	replyRandom(c, w, o, r, c.Out.Bulk)
}
