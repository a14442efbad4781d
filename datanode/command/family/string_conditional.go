package family

import (
	"fmt"
	"strconv"
)

// conditionSpecs returns the commands that change a string only if it has an expected value. They let clients implement
// locks without scripts.
func conditionSpecs() []Spec {
	return []Spec{
		{Name: "cad", Arity: 3, Flags: flagsWriteFast, Keys: At("1 RW delete"), Since: "none", Summary: "Kvrocks' form of DELIFEQ, which returns -1 for a missing key.", Run: onData(cadCommand)},
		{Name: "cas", Arity: -4, Flags: flagsGrow, Keys: At("1 RW update"), Since: "none", Summary: "Kvrocks' form of SET with IFEQ, which returns an integer.", Run: onData(casCommand)},
		{Name: "delex", Arity: -2, Flags: flagsWriteFast, Keys: At("1 RM delete variable_flags"), Since: "8.4.0", Summary: "Deletes a key, optionally only if its string has, or doesn't have, a given value or digest.", Run: onData(delexCommand), UsesOf: delexUses},
		{Name: "delifeq", Arity: 3, Flags: flagsWriteFast, Keys: At("1 RW delete"), Since: "none", Summary: "Deletes a key if its string equals a given value, for example to release a lock.", Run: onData(delifeqCommand)},
		{Name: "digest", Arity: 2, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "8.4.0", Summary: "Returns the XXH3 hash of a string, for the conditions IFDEQ and IFDNE.", Run: onData(digestCommand)},
	}
}

// condition is a test that a key's string value must pass for a command to change it.
type condition struct {
	compare comparison
	value   []byte
}

// comparison says how a condition compares.
type comparison uint8

const (
	whenever        comparison = iota // There is no condition.
	whenEqual                         // IFEQ
	whenOther                         // IFNE, which a missing key passes too.
	whenDigestEqual                   // IFDEQ
	whenDigestOther                   // IFDNE, which a missing key passes too.
)

// digestLength is the number of hexadecimal digits of a digest.
const digestLength = 16

func (w condition) isSet() bool { return w.compare != whenever }

func conditionWord(arg []byte) comparison {
	switch {
	case is(arg, "IFEQ"):
		return whenEqual
	case is(arg, "IFNE"):
		return whenOther
	case is(arg, "IFDEQ"):
		return whenDigestEqual
	case is(arg, "IFDNE"):
		return whenDigestOther
	}
	return whenever
}

// meetsCondition reports whether the value at key meets the condition. A value that isn't a string is an error.
func (w *dataCall) meetsCondition(key []byte, when condition) (bool, error) {
	if !when.isSet() {
		return true, nil
	}
	row, there, err := w.StringRow(key)
	if err != nil {
		return false, err
	}
	var equal bool
	switch {
	case !there:
	case when.compare == whenEqual || when.compare == whenOther:
		equal = w.StringEquals(key, &row, when.value)
	case len(when.value) != digestLength:
		return false, Error("ERR must be exactly 16 hexadecimal characters")
	default:
		digest, err := strconv.ParseUint(string(when.value), 16, 64)
		equal = err == nil && digest == w.StringDigest(key, &row)
	}
	return equal == (when.compare == whenEqual || when.compare == whenDigestEqual), nil
}

func digestCommand(c *Ctx, w *dataCall) {
	switch row, there, err := w.StringRow(c.Args[1]); {
	case err != nil:
		c.Fail(err)
	case there:
		c.Out.BulkString(fmt.Sprintf("%0*x", digestLength, w.StringDigest(c.Args[1], &row)))
	default:
		c.Out.Null()
	}
}

func delexCommand(c *Ctx, w *dataCall) {
	var when condition
	switch len(c.Args) {
	case 2:
	case 4:
		when = condition{conditionWord(c.Args[2]), c.Args[3]}
		if !when.isSet() {
			c.fail(ErrSyntax)
			return
		}
	default:
		c.failArity()
		return
	}
	c.deleteIf(w, when)
}

func delifeqCommand(c *Ctx, w *dataCall) { c.deleteIf(w, condition{whenEqual, c.Args[2]}) }

// deleteIf deletes the key in Args[1] if it meets the condition, and replies with the number of keys deleted.
func (c *Ctx) deleteIf(w *dataCall, when condition) {
	meets, err := w.meetsCondition(c.Args[1], when)
	c.replyInt(bit(meets && w.DeleteKeyAndNotify(c.Args[1])), err)
}

// delexUses returns the key flags of a DELEX call for COMMAND GETKEYSANDFLAGS. DELEX reads the value only if it has a
// condition.
func delexUses(args [][]byte) string {
	if len(args) > 2 {
		return "RW delete"
	}
	return "RM delete"
}

// missingKey is the reply of the Kvrocks commands CAS and CAD for a key that doesn't exist.
const missingKey = -1

func cadCommand(c *Ctx, w *dataCall) {
	if !w.Exists(c.Args[1]) {
		c.Out.Int(missingKey)
		return
	}
	delifeqCommand(c, w)
}

func casCommand(c *Ctx, w *dataCall) {
	key, value := c.Args[1], c.Args[3]
	var expire int64
	if len(c.Args) > 4 {
		unit := expireWord(c.Args[4])
		if unit == expireUnknown || len(c.Args) != 6 {
			c.fail(ErrSyntax)
			return
		}
		var ok bool
		if expire, ok = c.parseExpiry(5, unit); !ok {
			return
		}
	}
	if !w.Exists(key) {
		c.Out.Int(missingKey)
		return
	}
	meets, err := w.meetsCondition(key, condition{whenEqual, c.Args[2]})
	switch {
	case err != nil:
		c.Fail(err)
		return
	case meets && expire != 0:
		w.setWithExpiry(key, value, expire)
	case meets:
		w.set(key, value)
	}
	c.Out.Int(bit(meets))
}
