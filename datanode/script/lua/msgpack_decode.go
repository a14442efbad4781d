package lua

import "math"

// unpacker reads values of MessagePack onto the stack.
type unpacker struct {
	resultList
	data string // what is left
}

func packUnpack(c *Call) error { return unpackValues(c, 0, 0) }

func packUnpackOne(c *Call) error { return unpackValues(c, 1, c.Int32ArgOr(2, 0)) }

func packUnpackLimit(c *Call) error {
	limit := c.Int32Arg(2)
	return unpackValues(c, limit, c.Int32ArgOr(3, 0))
}

// unpackValues decodes up to limit values, starting at offset. The script receives the next offset (-1 at the end of
// the data), followed by the values. If limit and offset are both 0, it receives all values and no offset.
func unpackValues(c *Call, limit, offset int) error {
	if c.err != nil {
		return c.err
	}
	data := c.StringArg(1)
	switch {
	case c.err != nil:
		return c.err
	case offset < 0 || limit < 0:
		return c.Errorf("Invalid request to unpack with offset of %d and limit of %d.", offset, len(data))
	case offset > len(data):
		return c.Errorf("Start offset %d greater than input length %d.", offset, len(data))
	}
	u := unpacker{resultList: c.resultList(), data: data[offset:]}
	all := limit == 0 && offset == 0
	if all {
		limit = math.MaxInt32
	} else {
		u.push(Nil) // placeholder for the next offset
	}
	for n := 0; u.data != "" && n < limit; n++ {
		if err := u.decodeValue(1 + n); err != nil {
			return err
		}
	}
	if !all && u.err == nil {
		next := number(-1)
		if u.data != "" {
			next = number(float64(len(data) - len(u.data)))
		}
		c.thread.stack[u.from] = next
	}
	return u.returnAll()
}

// take returns the next n bytes, or false and an error where there are fewer.
func (u *unpacker) take(n int) (string, bool) {
	if n > len(u.data) {
		u.fail("Missing bytes in input.")
		return "", false
	}
	piece := u.data[:n]
	u.data = u.data[n:]
	return piece, true
}

func (u *unpacker) fail(text string) {
	if u.err == nil {
		u.err = u.call.Errorf("%s", text)
	}
}

// readUint reads a big-endian unsigned integer of size bytes.
func (u *unpacker) readUint(size int) uint64 {
	piece, _ := u.take(size)
	var n uint64
	for i := range len(piece) {
		n = n<<8 | uint64(piece[i])
	}
	return n
}

// decodeValue decodes one value and pushes it. slots is the number of stack slots that C Lua would be using, which is tracked
// to reproduce its nesting limit.
func (u *unpacker) decodeValue(slots int) error {
	first, ok := u.take(1)
	if !ok {
		return u.err
	}
	if slots+1 > stackSlots {
		return u.call.Errorf("stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)")
	}
	if err := u.call.EnterRecursion(slots); err != nil { // each level takes a slot or two
		return err
	}
	if err := u.call.ChargeSteps(2); err != nil {
		return err
	}
	switch b := first[0]; {
	case b < 0x80 || b >= 0xe0:
		u.push(number(float64(int8(b))))
	case b < 0x90:
		return u.decodeMap(int(b&15), slots)
	case b < 0xa0:
		return u.decodeArray(int(b&15), slots)
	case b < 0xc0:
		u.decodeString(int(b & 31))
	default:
		return u.decodeTagged(b, slots)
	}
	return u.err
}

func (u *unpacker) decodeString(n int) {
	if piece, ok := u.take(n); ok {
		u.pushString(piece)
	}
}

// decodeTagged decodes a value whose first byte, b, holds only its type, and no value or length.
func (u *unpacker) decodeTagged(b byte, slots int) error {
	var v Value
	switch b {
	case 0xc0:
	case 0xc2:
		v = False
	case 0xc3:
		v = True
	case 0xca:
		v = Number(float64(math.Float32frombits(uint32(u.readUint(4)))))
	case 0xcb:
		v = Number(math.Float64frombits(u.readUint(8)))
	case 0xcc, 0xcd, 0xce, 0xcf:
		v = number(float64(int64(u.readUint(1 << (b - 0xcc))))) // As in lua-cmsgpack, values from 2^63 on become negative.
	case 0xd0:
		v = number(float64(int8(u.readUint(1))))
	case 0xd1:
		v = number(float64(int16(u.readUint(2))))
	case 0xd2:
		v = number(float64(int32(u.readUint(4))))
	case 0xd3:
		v = number(float64(int64(u.readUint(8))))
	case 0xd9, 0xda, 0xdb:
		if n := int(u.readUint(1 << (b - 0xd9))); u.err == nil {
			u.decodeString(n)
		}
		return u.err
	case 0xdc, 0xdd:
		if n := int(u.readUint(2 << (b - 0xdc))); u.err == nil {
			return u.decodeArray(n, slots)
		}
	case 0xde, 0xdf:
		if n := int(u.readUint(2 << (b - 0xde))); u.err == nil {
			return u.decodeMap(n, slots)
		}
	default:
		u.fail("Bad data format in input.")
	}
	u.push(v)
	return u.err
}

func (u *unpacker) decodeArray(n, slots int) error {
	if slots+2 > stackSlots {
		return u.call.Errorf("stack overflow (in function mp_decode_to_lua_array)")
	}
	t := u.call.NewTable(0, 0)
	u.push(t.Value())
	for i := 1; i <= n && u.err == nil; i++ {
		if err := u.decodeValue(slots + 2); err != nil {
			return err
		}
		if err := t.SetInt(i, u.pop()); err != nil {
			return err
		}
	}
	return u.err
}

func (u *unpacker) decodeMap(n, slots int) error {
	t := u.call.NewTable(0, 0)
	u.push(t.Value())
	for range n {
		if err := u.decodeValue(slots + 1); err != nil {
			return err
		}
		if err := u.decodeValue(slots + 2); err != nil {
			return err
		}
		value := u.pop()
		if err := t.Set(u.pop(), value); err != nil {
			return err
		}
	}
	return u.err
}
