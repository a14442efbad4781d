package family

import (
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
)

func stringSpecs() []Spec {
	return []Spec{
		{Name: "append", Arity: 3, Flags: flagsGrowFast, Keys: At("1 RW insert"), Since: "2.0.0", Summary: "Adds bytes to the end of a string, and returns the new length.", Run: onData(appendCommand)},
		{Name: "decr", Arity: 2, Flags: flagsGrowFast, Keys: At("1 RW access update"), Since: "1.0.0", Summary: "Subtracts 1 from a number. A missing key counts as 0.", Run: onData(decrCommand)},
		{Name: "decrby", Arity: 3, Flags: flagsGrowFast, Keys: At("1 RW access update"), Since: "1.0.0", Summary: "Subtracts an integer from a number. A missing key counts as 0.", Run: onData(decrbyCommand)},
		{Name: "get", Arity: 2, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "1.0.0", Summary: "Reads a string.", Run: onData(getCommand)},
		{Name: "getdel", Arity: 2, Flags: flagsWriteFast, Keys: At("1 RW access delete"), Since: "6.2.0", Summary: "Reads a string and deletes its key.", Run: onData(getdelCommand)},
		{Name: "getex", Arity: -2, Flags: flagsWriteFast, Keys: At("1 RW access update"), Since: "6.2.0", Summary: "Reads a string and changes when its key expires.", Run: onData(getexCommand), OnlyReads: withOnlyKey},
		{Name: "getrange", Arity: 4, Flags: flagsRead, Keys: At("1 RO access"), Since: "2.4.0", Summary: "Reads the part of a string between two offsets.", Run: onData(getrangeCommand)},
		{Name: "getset", Arity: 3, Flags: flagsGrowFast, Keys: At("1 RW access update"), Since: "1.0.0", Summary: "Old form of SET with GET.", Run: onData(getsetCommand)},
		{Name: "incr", Arity: 2, Flags: flagsGrowFast, Keys: At("1 RW access update"), Since: "1.0.0", Summary: "Adds 1 to a number. A missing key counts as 0.", Run: onData(incrCommand)},
		{Name: "incrby", Arity: 3, Flags: flagsGrowFast, Keys: At("1 RW access update"), Since: "1.0.0", Summary: "Adds an integer to a number. A missing key counts as 0.", Run: onData(incrbyCommand)},
		{Name: "incrbyfloat", Arity: 3, Flags: flagsGrowFast, Keys: At("1 RW access update"), Since: "2.6.0", Summary: "Adds a floating-point number to a number. A missing key counts as 0.", Run: onData(incrbyfloatCommand), Unsent: incrbyfloatUnsent},
		{Name: "lcs", Arity: -3, Flags: flagsRead, Keys: At("1..2 RO access"), Since: "7.0.0", Summary: "Finds the longest subsequence that two strings share.", Run: onData(lcsCommand)},
		{Name: "mget", Arity: -2, Flags: flagsReadFast, Keys: At("1..-1 RO access"), Since: "1.0.0", Summary: "Reads several strings, with nil for each missing key.", Run: onData(mgetCommand)},
		{Name: "mset", Arity: -3, Flags: flagsGrow, Keys: At("1..-1%2 OW update"), Since: "1.0.1", Summary: "Writes several strings at once.", Run: onData(msetCommand)},
		{Name: "msetex", Arity: -4, Flags: flagsGrow, Keys: At("1%2# OW update"), Since: "8.4.0", Summary: "Writes several strings at once, optionally with an expiry or a condition.", Run: onData(msetexCommand)},
		{Name: "msetnx", Arity: -3, Flags: flagsGrow, Keys: At("1..-1%2 OW insert"), Since: "1.0.1", Summary: "Writes several strings at once, unless one of the keys exists.", Run: onData(msetnxCommand)},
		{Name: "psetex", Arity: 4, Flags: flagsGrow, Keys: At("1 OW update"), Since: "2.6.0", Summary: "Old form of SET with PX.", Run: onData(psetexCommand)},
		{Name: "set", Arity: -3, Flags: flagsGrow, Keys: At("1 RW access update variable_flags"), Since: "1.0.0", Summary: "Writes a string, optionally with an expiry or a condition.", Run: onData(setCommand), UsesOf: setUses},
		{Name: "setex", Arity: 4, Flags: flagsGrow, Keys: At("1 OW update"), Since: "2.0.0", Summary: "Old form of SET with EX.", Run: onData(setexCommand)},
		{Name: "setnx", Arity: 3, Flags: flagsGrowFast, Keys: At("1 OW insert"), Since: "1.0.0", Summary: "Old form of SET with NX.", Run: onData(setnxCommand)},
		{Name: "setrange", Arity: 4, Flags: flagsGrow, Keys: At("1 RW update"), Since: "2.2.0", Summary: "Overwrites a string starting at an offset, and fills any gap with zero bytes.", Run: onData(setrangeCommand), Unsent: setrangeUnsent},
		{Name: "strlen", Arity: 2, Flags: flagsReadFast, Keys: At("1 RO"), Since: "2.2.0", Summary: "Returns the length of a string in bytes.", Run: onData(strlenCommand)},
		{Name: "substr", Arity: 4, Flags: flagsRead, Keys: At("1 RO access"), Since: "1.0.0", Summary: "Old name of GETRANGE.", Run: onData(getrangeCommand)},
	}
}

// replyValue replies with the string at key, or with nil if the key is missing. It returns false if it has replied with
// an error instead.
func replyValue(c *Ctx, w *dataCall, key []byte) bool {
	space := w.spaceWithHitStats(c)
	row, ok, err := space.StringRow(key)
	switch {
	case err != nil:
		c.Fail(err)
		return false
	case ok:
		replyPart(c, space, key, &row, 0, datatype.StringLen(&row))
	default:
		c.Out.Null()
	}
	return true
}

// replyPart replies with the bytes [from, to) of the string at key.
func replyPart(c *Ctx, space datatype.Space, key []byte, row *store.Row, from, to int64) {
	if row.Spread {
		store.WorkBudget(space.Tx).Require(work.Copy(int(to - from))) // The reply is allocated before the first part is read.
		c.Out.BulkFromParts(to-from, space.StringParts(key, row, from, to))
	} else {
		c.Out.Bulk(row.Data[from:to])
	}
}

func getCommand(c *Ctx, w *dataCall) { replyValue(c, w, c.Args[1]) }

func getdelCommand(c *Ctx, w *dataCall) {
	if replyValue(c, w, c.Args[1]) && !c.Out.Overflowed() {
		w.DeleteKeyAndNotify(c.Args[1])
	}
}

func getsetCommand(c *Ctx, w *dataCall) {
	if replyValue(c, w, c.Args[1]) {
		w.set(c.Args[1], c.Args[2])
	}
}

func strlenCommand(c *Ctx, w *dataCall) {
	row, _, err := w.StringRow(c.Args[1])
	c.replyInt(datatype.StringLen(&row), err)
}

func getrangeCommand(c *Ctx, w *dataCall) {
	start, ok := c.parseInt(2)
	if !ok {
		return
	}
	end, ok := c.parseInt(3)
	if !ok {
		return
	}
	row, _, err := w.StringRow(c.Args[1])
	if err != nil {
		c.Fail(err)
		return
	}
	from, to := datatype.Range(datatype.StringLen(&row), start, end)
	replyPart(c, w.Space, c.Args[1], &row, from, to)
}

// setrangeUnsent returns the size of the zero padding that SETRANGE would add before the offset, for the quota check.
func setrangeUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	offset, _ := datatype.ParseInt(args[2])
	if offset > datatype.MaxStringBytes-int64(len(args[3])) || len(args[3]) == 0 {
		return 0, 0 // The command will fail or write nothing.
	}
	return grown(tx, db, args[1], offset, 1)
}

func setrangeCommand(c *Ctx, w *dataCall) {
	offset, ok := c.parseIntInRange(2, 0, math.MaxInt64, errOffset)
	if !ok {
		return
	}
	n, err := w.SetRange(c.Args[1], offset, c.Args[3])
	if err == nil && len(c.Args[3]) > 0 {
		w.Notify("setrange", c.Args[1])
	}
	c.replyInt(n, err)
}

// replyInt replies with n, or with err if that is not nil.
func (c *Ctx) replyInt(n int64, err error) {
	if err != nil {
		c.Fail(err)
		return
	}
	c.Out.Int(n)
}

func appendCommand(c *Ctx, w *dataCall) {
	n, err := w.Append(c.Args[1], c.Args[2])
	if err == nil {
		w.Notify("append", c.Args[1])
	}
	c.replyInt(n, err)
}

func mgetCommand(c *Ctx, w *dataCall) {
	c.Out.Array(len(c.Args) - 1)
	for _, key := range c.Args[1:] {
		if c.Out.Overflowed() {
			return // Repeated keys can make the reply arbitrarily large.
		}
		if row, ok, err := w.StringRow(key); ok && err == nil {
			replyPart(c, w.Space, key, &row, 0, datatype.StringLen(&row))
		} else {
			c.Out.Null()
		}
	}
}

func msetCommand(c *Ctx, w *dataCall) {
	if len(c.Args)%2 == 0 {
		c.failArity()
		return
	}
	setPairs(c, w)
	c.Out.OK()
}

func msetnxCommand(c *Ctx, w *dataCall) {
	if len(c.Args)%2 == 0 {
		c.failArity()
		return
	}
	for i := 1; i < len(c.Args); i += 2 {
		if w.Exists(c.Args[i]) {
			c.Out.Int(0)
			return
		}
	}
	setPairs(c, w)
	c.Out.Int(1)
}

func msetexCommand(c *Ctx, w *dataCall) {
	n, ok := datatype.ParseInt(c.Args[1])
	switch {
	case !ok || n < 1 || n > math.MaxInt32:
		c.fail("ERR invalid numkeys value")
		return
	case n > int64(len(c.Args)-2)/2:
		c.fail("ERR wrong number of key-value pairs")
		return
	}
	pairs := c.Args[2:][:2*n]
	o, ok := parseSetOptions(c.Args, 2+len(pairs), true)
	if !ok || o.get || o.when.isSet() {
		c.fail(ErrSyntax)
		return
	}
	at, ok := c.parseExpiry(o.expireArg, o.expire)
	if !ok {
		return
	}
	for i := 0; i < len(pairs) && (o.absent || o.present); i += 2 {
		if w.Exists(pairs[i]) != o.present {
			c.Out.Int(0)
			return
		}
	}
	for pair := range slices.Chunk(pairs, 2) {
		key := pair[0]
		if o.keepTTL {
			old, _ := w.Tx.Get(w.DB, key)
			at = old.ExpireMS
		}
		w.SetStringNoCopy(key, pair[1], at)
		if o.expire != expireNone {
			w.Notify("expire", key) // Unlike in SET, this event precedes "set".
		}
		w.Notify("set", key)
		if o.expire != expireNone && at <= w.Tx.Now() {
			w.Notify(datatype.EventExpired, key)
		}
	}
	c.Out.Int(1)
}

func setPairs(c *Ctx, w *dataCall) {
	for i := 1; i < len(c.Args); i += 2 {
		w.set(c.Args[i], c.Args[i+1])
	}
}

func setnxCommand(c *Ctx, w *dataCall) {
	if w.Exists(c.Args[1]) {
		c.Out.Int(0)
		return
	}
	w.set(c.Args[1], c.Args[2])
	c.Out.Int(1)
}

func incrCommand(c *Ctx, w *dataCall) { increment(c, w, 1) }
func decrCommand(c *Ctx, w *dataCall) { increment(c, w, -1) }

func incrbyCommand(c *Ctx, w *dataCall) {
	if delta, ok := c.parseInt(2); ok {
		increment(c, w, delta)
	}
}

func decrbyCommand(c *Ctx, w *dataCall) {
	delta, ok := c.parseInt(2)
	switch {
	case !ok:
	case delta == math.MinInt64:
		c.fail(errDecrOverflow)
	default:
		increment(c, w, -delta)
	}
}

func increment(c *Ctx, w *dataCall, delta int64) {
	n, err := w.Increment(c.Args[1], delta)
	if err == nil {
		w.Notify("incrby", c.Args[1])
	}
	c.replyInt(n, err)
}

// incrbyfloatUnsent returns how much the value grows. The sum is stored without an exponent, and so may have thousands
// of digits.
func incrbyfloatUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	var value []byte
	if row, ok := tx.Get(tx.DB(db), args[1]); ok && !row.Spread {
		value = row.Data
	}
	return 0, floatGrowth(value, args[2])
}

// floatGrowth returns how many bytes longer value becomes when increment is added to it.
func floatGrowth(value, increment []byte) int64 {
	sum, _ := datatype.FloatSum(nil, value, increment) // The command itself reports any error.
	return int64(max(0, len(sum)-len(value)))
}

func incrbyfloatCommand(c *Ctx, w *dataCall) {
	sum, err := w.IncrementFloat(c.Args[1], c.Args[2])
	if err != nil {
		c.Fail(err)
		return
	}
	w.Notify("incrbyfloat", c.Args[1])
	c.Out.Bulk(sum)
}

// setOptions holds the options of SET and GETEX.
type setOptions struct {
	absent, present  bool // NX, XX
	when             condition
	get              bool
	keepTTL, persist bool
	expire           expireUnit
	expireArg        int // Position of the expiry time in the arguments.
}

// expireUnit identifies the option that gives an expiry time.
type expireUnit uint8

const (
	expireNone    expireUnit = iota
	expireEX                 // Seconds from now.
	expirePX                 // Milliseconds from now.
	expireEXAT               // Unix seconds.
	expirePXAT               // Unix milliseconds.
	expireUnknown            // The argument is not an expiry option.
)

func expireWord(arg []byte) expireUnit {
	switch {
	case is(arg, "EX"):
		return expireEX
	case is(arg, "PX"):
		return expirePX
	case is(arg, "EXAT"):
		return expireEXAT
	case is(arg, "PXAT"):
		return expirePXAT
	}
	return expireUnknown
}

// parseSetOptions parses the options from args[at] on. set is true for SET, and false for GETEX.
func parseSetOptions(args [][]byte, at int, set bool) (o setOptions, ok bool) {
	for ; at < len(args); at++ {
		arg := args[at]
		switch {
		case set && is(arg, "NX") && !o.present && !o.when.isSet():
			o.absent = true
		case set && is(arg, "XX") && !o.absent && !o.when.isSet():
			o.present = true
		case set && conditionWord(arg) != whenever && !o.absent && !o.present && !o.when.isSet() && at+1 < len(args):
			o.when = condition{conditionWord(arg), args[at+1]}
			at++
		case set && is(arg, "GET"):
			o.get = true
		case set && is(arg, "KEEPTTL") && o.expire == expireNone:
			o.keepTTL = true
		case !set && is(arg, "PERSIST") && o.expire == expireNone:
			o.persist = true
		default:
			unit := expireWord(arg)
			if unit == expireUnknown || o.keepTTL || o.persist || o.expire != expireNone && o.expire != unit || at+1 == len(args) {
				return o, false
			}
			at++
			o.expire, o.expireArg = unit, at
		}
	}
	return o, true
}

// parseExpiry reads the time in Args[i] as Unix milliseconds, or replies with an error. It returns 0 for expireNone.
func (c *Ctx) parseExpiry(i int, unit expireUnit) (int64, bool) {
	if unit == expireNone {
		return 0, true
	}
	n, ok := c.parseInt(i)
	if !ok {
		return 0, false
	}
	if n <= 0 {
		return 0, c.failInvalidExpiry()
	}
	return c.expiryToUnixMS(n, unit)
}

// expiryToUnixMS converts an expiry time to Unix milliseconds, or replies with an error if that overflows.
func (c *Ctx) expiryToUnixMS(n int64, unit expireUnit) (int64, bool) {
	if unit == expireEX || unit == expireEXAT {
		if n > math.MaxInt64/1000 || n < math.MinInt64/1000 {
			return 0, c.failInvalidExpiry()
		}
		n *= 1000
	}
	if unit == expireEX || unit == expirePX {
		if n > math.MaxInt64-c.Tx.Now() {
			return 0, c.failInvalidExpiry()
		}
		n += c.Tx.Now()
	}
	return n, true
}

func (c *Ctx) failInvalidExpiry() bool {
	c.Out.Error("ERR invalid expire time in '" + c.Spec.Name + "' command")
	return false
}

// set stores value as a string without an expiry. It doesn't copy value, which must stay unchanged until the
// transaction ends, as a command's arguments do.
func (w *dataCall) set(key, value []byte) {
	w.SetStringNoCopy(key, value, 0)
	w.Notify("set", key)
}

// setWithExpiry is like set, with an expiry time in Unix milliseconds. A time in the past deletes the key.
func (w *dataCall) setWithExpiry(key, value []byte, at int64) {
	w.SetStringNoCopy(key, value, at)
	w.Notify("set", key)
	w.Notify("expire", key)
	if at <= w.Tx.Now() {
		w.Notify(datatype.EventExpired, key)
	}
}

func setCommand(c *Ctx, w *dataCall) {
	key := c.Args[1]
	if len(c.Args) == 3 { // Fast path for a SET without options, by far the most common form.
		w.set(key, c.Args[2])
		c.Out.OK()
		return
	}
	o, ok := parseSetOptions(c.Args, 3, true)
	if !ok {
		c.fail(ErrSyntax)
		return
	}
	expire, ok := c.parseExpiry(o.expireArg, o.expire)
	if !ok {
		return
	}
	var old store.Row
	there := false
	if o.absent || o.present || o.keepTTL || o.get {
		old, there = w.Tx.Get(w.DB, key)
	}
	meets, err := w.meetsCondition(key, o.when)
	if err != nil && (!o.get || old.Type == store.TypeString) { // With GET, replyValue reports a wrong type, and counts a hit.
		c.Fail(err)
		return
	}
	if o.get && !replyValue(c, w, key) {
		return
	}
	if o.absent && there || o.present && !there || !meets {
		if !o.get {
			c.Out.Null()
		}
		return
	}
	if o.expire != expireNone {
		w.setWithExpiry(key, c.Args[2], expire)
	} else {
		if o.keepTTL {
			expire = old.ExpireMS
		}
		w.SetStringNoCopy(key, c.Args[2], expire)
		w.Notify("set", key)
	}
	if !o.get {
		c.Out.OK()
	}
}

func setexCommand(c *Ctx, w *dataCall)  { setWithExpiry(c, w, expireEX) }
func psetexCommand(c *Ctx, w *dataCall) { setWithExpiry(c, w, expirePX) }

func setWithExpiry(c *Ctx, w *dataCall, unit expireUnit) {
	if at, ok := c.parseExpiry(2, unit); ok {
		w.setWithExpiry(c.Args[1], c.Args[3], at)
		c.Out.OK()
	}
}

func getexCommand(c *Ctx, w *dataCall) {
	o, ok := parseSetOptions(c.Args, 2, false)
	if !ok {
		c.fail(ErrSyntax)
		return
	}
	key := c.Args[1]
	space := w.spaceWithHitStats(c)
	row, there, err := space.StringRow(key)
	switch {
	case err != nil:
		c.Fail(err)
		return
	case !there:
		c.Out.Null()
		return
	}
	at, ok := c.parseExpiry(o.expireArg, o.expire)
	if !ok {
		return
	}
	replyPart(c, space, key, &row, 0, datatype.StringLen(&row))
	switch {
	case o.expire != expireNone:
		w.Expire(key, at, 0)
	case o.persist:
		w.Persist(key)
	}
}

// setUses returns the key flags of a SET call for COMMAND GETKEYSANDFLAGS. SET reads the old value only with GET or a
// condition such as IFEQ.
func setUses(args [][]byte) string {
	options := args[min(3, len(args)):]
	switch {
	case slices.ContainsFunc(options, func(a []byte) bool { return is(a, "get") }):
		return "RW access update"
	case slices.ContainsFunc(options, func(a []byte) bool { return conditionWord(a) != whenever }):
		return "RW update"
	}
	return "OW update"
}
