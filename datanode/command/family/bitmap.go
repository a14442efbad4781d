package family

import (
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

func bitmapSpecs() []Spec {
	return []Spec{
		{Name: "bitcount", Arity: -2, Flags: flagsRead, Keys: At("1 RO access"), Since: "2.6.0", Summary: "Counts the 1 bits of a string, or of a part of it.", Run: onData(bitcountCommand)},
		{Name: "bitfield", Arity: -2, Flags: flagsGrow, Keys: At("1 RW access update variable_flags"), Since: "3.2.0", Summary: "Reads, sets and increments integers of any width inside a string.", Run: onData(bitfieldCommand), Unsent: bitfieldUnsent, UsesOf: bitfieldUses, OnlyReads: without("set", "incrby")},
		{Name: "bitfield_ro", Arity: -2, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "6.0.0", Summary: "Reads integers of any width inside a string.", Run: onData(bitfieldCommand)},
		{Name: "bitop", Arity: -4, Flags: flagsGrow, Keys: At("2 OW update; 3..-1 RO access"), Since: "2.6.0", Summary: "Combines strings bit by bit with an operation such as AND or XOR, and stores the result.", Run: onData(bitopCommand), Unsent: bitopUnsent},
		{Name: "bitpos", Arity: -3, Flags: flagsRead, Keys: At("1 RO access"), Since: "2.8.7", Summary: "Finds the first 0 or 1 bit of a string.", Run: onData(bitposCommand)},
		{Name: "getbit", Arity: 3, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "2.2.0", Summary: "Returns the bit at an offset, or 0 if the offset is past the end.", Run: onData(getbitCommand)},
		{Name: "setbit", Arity: 4, Flags: flagsGrow, Keys: At("1 RW access update"), Since: "2.2.0", Summary: "Writes the bit at an offset and returns the old one.", Run: onData(setbitCommand), Unsent: setbitUnsent},
	}
}

const (
	errBitOffset = Error("ERR bit offset is not an integer or out of range")
	errBit       = Error("ERR bit is not an integer or out of range")
)

// bitOffset parses a bit offset. If width is positive, the form #n means the offset of the n-th field of that width. ok
// is false if the offset is invalid.
func bitOffset(arg []byte, width int64) (offset int64, ok bool) {
	times := int64(1)
	if width > 0 && len(arg) > 0 && arg[0] == '#' {
		arg, times = arg[1:], width
	}
	offset, ok = datatype.ParseInt(arg)
	if !ok || offset < 0 || offset > datatype.MaxBitOffset/times {
		return 0, false
	}
	return offset * times, true
}

func getbitCommand(c *Ctx, w *dataCall) {
	offset, ok := bitOffset(c.Args[2], 0)
	if !ok {
		c.fail(errBitOffset)
		return
	}
	row, _, err := w.StringRow(c.Args[1])
	bit := byte(0)
	for part := range w.StringParts(c.Args[1], &row, offset>>3, offset>>3+1) {
		bit = datatype.Bit(part, offset&7)
	}
	c.replyInt(int64(bit), err)
}

func setbitCommand(c *Ctx, w *dataCall) {
	offset, ok := bitOffset(c.Args[2], 0)
	if !ok {
		c.fail(errBitOffset)
		return
	}
	bit, ok := datatype.ParseInt(c.Args[3])
	if !ok || bit&^1 != 0 {
		c.fail(errBit)
		return
	}
	old, err := w.SetBit(c.Args[1], offset, byte(bit))
	c.replyInt(int64(old), err)
}

// grown returns an upper bound for the bytes that a string gains if it is zero-padded to length and the given number of
// bit fields is written.
func grown(tx *store.Tx, db int, key []byte, length, fields int64) (keys, bytes int64) {
	row, _ := tx.Get(tx.DB(db), key)
	return 0, datatype.Padding(key, &row, length, fields)
}

func setbitUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	offset, ok := bitOffset(args[2], 0)
	if !ok {
		return 0, 0
	}
	return grown(tx, db, args[1], offset/8+1, 1)
}

// bitRange is the range argument of BITCOUNT and BITPOS.
type bitRange struct {
	start, end int64
	bits       bool // start and end are bit offsets rather than byte offsets.
}

// parseRange parses the range that starts at Args[at], or replies with an error. The default is the whole string. As in
// Redis, the unit is checked before the end.
func (c *Ctx) parseRange(at int) (r bitRange, ok bool) {
	r.end = -1
	n := len(c.Args) - at
	if n > 3 {
		c.fail(ErrSyntax)
		return r, false
	}
	if n > 0 {
		if r.start, ok = c.parseInt(at); !ok {
			return r, false
		}
	}
	if n > 2 {
		if r.bits, ok = c.parseEitherWord(at+2, "BIT", "BYTE"); !ok {
			return r, false
		}
	}
	if n > 1 {
		if r.end, ok = c.parseInt(at + 1); !ok {
			return r, false
		}
	}
	return r, true
}

// resolve returns the first and the last bit of the range in a string of n bytes. If the range is empty, first is
// greater than last.
func (r *bitRange) resolve(n int64) (first, last int64) {
	unit := int64(8)
	if r.bits {
		n, unit = 8*n, 1
	}
	start, end := r.start, r.end
	if start < 0 {
		start = max(n+start, 0)
	}
	if end < 0 {
		end = max(n+end, 0)
	}
	end = min(end, n-1)
	if start > end {
		return 0, -1
	}
	return start * unit, end*unit + unit - 1
}

func bitcountCommand(c *Ctx, w *dataCall) {
	if len(c.Args) == 3 {
		c.fail(ErrSyntax)
		return
	}
	r, ok := c.parseRange(2)
	if !ok {
		return
	}
	row, ok, err := w.StringRow(c.Args[1])
	switch {
	case err != nil:
		c.Fail(err)
	case !ok || r.start < 0 && r.end < 0 && r.start > r.end:
		c.Out.Int(0)
	default:
		first, last := r.resolve(datatype.StringLen(&row))
		c.Out.Int(w.CountBits(c.Args[1], &row, first, last))
	}
}

func bitposCommand(c *Ctx, w *dataCall) {
	bit, ok := c.parseIntInRange(2, 0, 1, "ERR The bit argument must be 1 or 0.")
	if !ok {
		return
	}
	r, ok := c.parseRange(3)
	if !ok {
		return
	}
	row, ok, err := w.StringRow(c.Args[1])
	switch {
	case err != nil:
		c.Fail(err)
		return
	case !ok: // A missing key counts as an endless string of zero bits.
		c.Out.Int(-bit)
		return
	}
	first, last := r.resolve(datatype.StringLen(&row))
	at := int64(-1)
	if first <= last {
		at = w.FindBit(c.Args[1], &row, byte(bit), first, last)
		if at < 0 && bit == 0 && len(c.Args) < 5 { // Without an explicit end, the string counts as padded with zeros.
			at = last + 1
		}
	}
	c.Out.Int(at)
}

// fieldCall is one GET, SET or INCRBY operation of BITFIELD.
type fieldCall struct {
	field    datatype.BitField
	get, set bool // If both are false, the operation is INCRBY.
	operand  int64
	overflow datatype.Overflow
}

// parseFields parses the operations of BITFIELD. length is the string length that their writes need, or 0 if they only
// read. code is the error reply, or "".
func parseFields(args [][]byte, readOnly bool) (calls []fieldCall, length int64, code Error) {
	overflow := datatype.OverflowWrap
	for i := 2; i < len(args); {
		left, call := len(args)-i-1, fieldCall{overflow: overflow}
		switch {
		case is(args[i], "GET") && left >= 2:
			call.get = true
		case is(args[i], "SET") && left >= 3:
			call.set = true
		case is(args[i], "INCRBY") && left >= 3:
		case is(args[i], "OVERFLOW") && left >= 1:
			switch {
			case is(args[i+1], "WRAP"):
				overflow = datatype.OverflowWrap
			case is(args[i+1], "SAT"):
				overflow = datatype.OverflowSaturate
			case is(args[i+1], "FAIL"):
				overflow = datatype.OverflowFail
			default:
				return nil, 0, "ERR Invalid OVERFLOW type specified"
			}
			i += 2
			continue
		default:
			return nil, 0, ErrSyntax
		}
		var ok bool
		if call.field, ok = fieldType(args[i+1]); !ok {
			return nil, 0, "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."
		}
		if call.field.Offset, ok = bitOffset(args[i+2], int64(call.field.Width)); !ok {
			return nil, 0, errBitOffset
		}
		i += 3
		if !call.get {
			if call.operand, ok = datatype.ParseInt(args[i]); !ok {
				return nil, 0, ErrNotInteger
			}
			length = max(length, call.field.MinStringLen())
			i++
		}
		calls = append(calls, call)
	}
	if readOnly && length > 0 {
		return nil, 0, "ERR BITFIELD_RO only supports the GET subcommand"
	}
	return calls, length, ""
}

// fieldType parses a bit field's type, such as i8 or u16.
func fieldType(arg []byte) (f datatype.BitField, ok bool) {
	if len(arg) < 2 || arg[0] != 'i' && arg[0] != 'u' {
		return f, false
	}
	n, ok := datatype.ParseInt(arg[1:])
	f.Signed = arg[0] == 'i'
	f.Width = int(min(max(n, 0), 65))
	return f, ok && f.Width >= 1 && f.Width <= 64 && (f.Signed || f.Width < 64)
}

func bitfieldUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	calls, length, _ := parseFields(args, false)
	if length == 0 {
		return 0, 0
	}
	return grown(tx, db, args[1], length, int64(len(calls)))
}

func bitfieldCommand(c *Ctx, w *dataCall) {
	calls, length, code := parseFields(c.Args, c.Spec.Flags&FlagReadOnly != 0)
	if code != "" {
		c.fail(code)
		return
	}
	key, space := c.Args[1], w.Space
	if length == 0 { // The call only reads.
		space = w.spaceWithHitStats(c)
	}
	row, _, err := space.StringRow(key)
	if err != nil {
		c.Fail(err)
		return
	}
	space = w.spaceWithoutHitStats()
	if !c.Out.ensureRoom(len(calls) * headerBytesMax) {
		return // The reply won't fit, so stop before anything is written.
	}
	longer, err := space.GrowString(key, length)
	if err != nil {
		c.Fail(err)
		return
	}
	if longer {
		row, _, _ = space.StringRow(key)
	}
	var edit datatype.StringEdit // Covers one field's bytes, or the whole string if each write would copy it.
	whole := length > 0 && len(row.Data) > store.EditInPlaceMax
	if whole {
		edit, _ = space.EditString(key, 0, datatype.StringLen(&row))
	}
	c.Out.Array(len(calls))
	anyChanged, told := false, false // As in Redis, changes that cancel each other still cause a keyspace event (told).
	for i := range calls {
		if !whole {
			f := &calls[i].field
			from := f.Offset >> 3
			edit, _ = space.EditString(key, from, max(min(f.MinStringLen(), datatype.StringLen(&row))-from, 0))
			f.Offset &= 7
		}
		n, changed, ok := calls[i].apply(edit.Data)
		if changed && !whole {
			edit.Save()
		}
		anyChanged = anyChanged || changed
		told = told || changed || ok && !calls[i].get && longer
		c.Out.intOrNull(n, ok)
	}
	if anyChanged && whole {
		edit.Save()
	}
	if told {
		w.Notify("setbit", key)
	}
}

// apply applies the operation to value, and returns its reply and whether it changed the field. ok is false if it
// overflows under OVERFLOW FAIL.
func (f *fieldCall) apply(value []byte) (n int64, changed, ok bool) {
	old := f.field.Get(value)
	if f.get {
		return old, false, true
	}
	from, delta := old, f.operand
	if f.set {
		from, delta = f.operand, 0
	}
	if n, ok = f.field.Add(from, delta, f.overflow); ok {
		f.field.Put(value, n)
		changed = n != old
	}
	if f.set {
		n = old
	}
	return n, changed, ok
}

// bitfieldUses returns the key flags of a BITFIELD call for COMMAND GETKEYSANDFLAGS.
func bitfieldUses(args [][]byte) string {
	if _, length, refusal := parseFields(args, false); refusal == "" && length == 0 {
		return "RO access"
	}
	return "RW access update"
}
