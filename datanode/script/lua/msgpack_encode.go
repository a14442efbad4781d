package lua

import (
	"cmp"
	endian "encoding/binary"
	"math"
)

// openPack registers the "cmsgpack" library as in lua-cmsgpack 0.4.0: MessagePack without the later bin and ext types.
func openPack(s *State) error {
	t := s.NewTable(0, 0)
	err := s.addFunctions(t, []entry{
		{"pack", packPack}, {"unpack", packUnpack}, {"unpack_one", packUnpackOne}, {"unpack_limit", packUnpackLimit},
	})
	for _, field := range [][2]string{
		{"_NAME", "cmsgpack"}, {"_VERSION", "lua-cmsgpack 0.4.0"}, {"_COPYRIGHT", "Copyright (C) 2012, Salvatore Sanfilippo"},
		{"_DESCRIPTION", "MessagePack C implementation for Lua"},
	} {
		if err == nil {
			err = t.Set(Constant(field[0]), Constant(field[1]))
		}
	}
	if err != nil {
		return err
	}
	return s.Globals.Set(Constant("cmsgpack"), t.Value())
}

const packDepth = 16 // a table nested deeper is written as nil

// packer encodes values as MessagePack, each in its shortest form.
type packer struct {
	call *Call
	out  Buffer
}

func packPack(c *Call) error {
	if c.count == 0 {
		return c.ArgError(0, "MessagePack pack needs input.")
	}
	p := packer{call: c, out: c.NewBuffer()}
	defer p.out.Free()
	for i := 1; i <= c.count; i++ {
		if err := p.encodeValue(c.Arg(i), 0); err != nil {
			return err
		}
	}
	return c.returnOrError(p.out.String())
}

func (p *packer) encodeValue(v Value, depth int) error {
	if err := p.call.ChargeSteps(2); err != nil || !p.out.Grow(16) {
		return cmp.Or(err, p.out.err, p.call.err)
	}
	b := p.out.bytes
	switch {
	case v.isNumber():
		p.out.bytes = appendPackedNumber(b, v.float())
	case v.bits == tagString:
		text := v.text()
		p.call.steps -= len(text) >> 5
		if len(text) >= 32 && len(text) <= math.MaxUint8 {
			p.out.bytes = append(b, 0xd9, byte(len(text)))
		} else {
			p.out.bytes = appendPackedSize(b, len(text), 0xa0, 32, 0xda)
		}
		p.out.AppendString(text)
	case v.bits == tagTrue:
		p.out.bytes = append(b, 0xc3)
	case v.bits == tagFalse:
		p.out.bytes = append(b, 0xc2)
	case v.bits == tagTable && depth < packDepth:
		return p.encodeTable(v.table(), depth+1)
	default:
		p.out.bytes = append(b, 0xc0)
	}
	return p.out.err
}

// appendPackedSize appends the header of a string, array or map of size n. A size below short is stored in the first
// byte, and a larger size in 2 or 4 more bytes.
func appendPackedSize(to []byte, n int, fixed byte, short int, long byte) []byte {
	switch {
	case n < short:
		return append(to, fixed|byte(n))
	case n <= math.MaxUint16:
		return endian.BigEndian.AppendUint16(append(to, long), uint16(n))
	}
	return endian.BigEndian.AppendUint32(append(to, long+1), uint32(n))
}

func appendPackedNumber(to []byte, f float64) []byte {
	if n := int64(ToInt(f)); float64(n) == f {
		return appendPackedInteger(to, n)
	}
	if short := float32(f); float64(short) == f {
		return endian.BigEndian.AppendUint32(append(to, 0xca), math.Float32bits(short))
	}
	return endian.BigEndian.AppendUint64(append(to, 0xcb), math.Float64bits(f))
}

func appendPackedInteger(to []byte, n int64) []byte {
	order := endian.BigEndian
	switch {
	case n >= -32 && n <= 127:
		return append(to, byte(n))
	case n > math.MaxUint32:
		return order.AppendUint64(append(to, 0xcf), uint64(n))
	case n > math.MaxUint16:
		return order.AppendUint32(append(to, 0xce), uint32(n))
	case n > math.MaxUint8:
		return order.AppendUint16(append(to, 0xcd), uint16(n))
	case n > 0:
		return append(to, 0xcc, byte(n))
	case n >= math.MinInt8:
		return append(to, 0xd0, byte(n))
	case n >= math.MinInt16:
		return order.AppendUint16(append(to, 0xd1), uint16(n))
	case n >= math.MinInt32:
		return order.AppendUint32(append(to, 0xd2), uint32(n))
	}
	return order.AppendUint64(append(to, 0xd3), uint64(n))
}

// encodeTable writes a table as an array where its keys are the indexes 1 to n, and as a map otherwise.
func (p *packer) encodeTable(t *Table, depth int) error {
	p.call.steps -= (len(t.array) + len(t.nodes)) >> 2
	array, largest, count := true, int32(0), 0
	_ = t.each(func(key, _ Value) error {
		count++
		f := key.float()
		if array = array && key.isNumber() && f > 0 && float64(toInt32(f)) == f; array {
			largest = max(largest, int32(f))
		}
		return nil
	})
	if array && int(largest) == count {
		p.out.bytes = appendPackedSize(p.out.bytes, count, 0x90, 16, 0xdc)
		for i := 1; i <= count; i++ {
			if err := p.encodeValue(t.GetInt(i), depth); err != nil {
				return err
			}
		}
		return nil
	}
	p.out.bytes = appendPackedSize(p.out.bytes, count, 0x80, 16, 0xde)
	return t.each(func(key, value Value) error {
		if err := p.encodeValue(key, depth); err != nil {
			return err
		}
		return p.encodeValue(value, depth)
	})
}
