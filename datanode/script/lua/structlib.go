package lua

import (
	"cmp"
	endian "encoding/binary"
	"fmt"
	"math"
)

func openStruct(s *State) error {
	return s.registerOrderedLibrary("struct", []entry{{"pack", structPack}, {"unpack", structUnpack}, {"size", structSize}})
}

const (
	structAlignment   = 8  // default alignment for "!" without a number
	structIntegerSize = 32 // largest integer size, as in "i32"
)

// layout reads a format such as "<i4!8d", option by option.
type layout struct {
	call   *Call
	format string // the unread rest of the format
	big    bool   // big-endian byte order
	align  int

	option  byte
	size    int // bytes of the current option, or 0 if that depends on the value
	padding int // alignment bytes before the current option
}

// nextOption reads the next option, and computes its padding for the given offset in the data. It returns false at the end of
// the format or after an error.
func (l *layout) nextOption(offset int) bool {
	if l.format == "" || l.call.err != nil || l.call.ChargeSteps(2) != nil {
		return false
	}
	l.option = l.format[0]
	l.format = l.format[1:]
	l.size, l.padding = 0, 0
	switch l.option {
	case 'b', 'B', 'x':
		l.size = 1
	case 'h', 'H':
		l.size = 2
	case 'f':
		l.size = 4
	case 'l', 'L', 'T', 'd':
		l.size = 8
	case 'c':
		l.size = l.readNumber(1)
		return l.call.err == nil
	case 'i', 'I':
		if l.size = l.readNumber(4); l.size > structIntegerSize {
			l.fail("integral size %d is larger than limit of %d", l.size, structIntegerSize)
		}
	}
	if l.size > 0 {
		size := min(l.size, l.align)
		l.padding = (size - offset&(size-1)) & (size - 1)
	}
	return l.call.err == nil
}

func (l *layout) fail(format string, args ...any) {
	if l.call.err == nil {
		l.call.fail(l.call.Errorf(format, args...))
	}
}

// readNumber reads the number that follows an option, or returns otherwise if there is none.
func (l *layout) readNumber(otherwise int) int {
	if l.format == "" || !isDigit(l.format[0]) {
		return otherwise
	}
	n := 0
	for l.format != "" && isDigit(l.format[0]) {
		if n = n*10 + int(l.format[0]-'0'); n > math.MaxInt32 {
			l.fail("integral size overflow")
			return 0
		}
		l.format = l.format[1:]
	}
	return n
}

// applyControl applies an option that has no data, such as the byte order or alignment.
func (l *layout) applyControl() {
	switch l.option {
	case ' ':
	case '<':
		l.big = false
	case '>':
		l.big = true
	case '!':
		n := l.readNumber(structAlignment)
		if n <= 0 || n&(n-1) != 0 {
			l.fail("alignment %d is not a power of 2", n)
			return
		}
		l.align = n
	default:
		l.call.fail(l.call.ArgError(1, fmt.Sprintf("invalid format option '%s'", string([]byte{l.option}))))
	}
}

func (l *layout) order() endian.ByteOrder {
	if l.big {
		return endian.BigEndian
	}
	return endian.LittleEndian
}

func (c *Call) newPackLayout() layout {
	return layout{call: c, format: beforeZero(c.StringArg(1)), align: 1}
}

func structPack(c *Call) error {
	l := c.newPackLayout()
	b := c.NewBuffer()
	defer b.Free()
	argument := 2
	for b.err == nil && l.nextOption(b.Len()) {
		if !b.Grow(l.padding + structIntegerSize) {
			break
		}
		b.bytes = append(b.bytes, make([]byte, l.padding)...)
		switch l.option {
		case 'x':
			b.bytes = append(b.bytes, 0)
			continue
		case 'b', 'B', 'h', 'H', 'l', 'L', 'T', 'i', 'I':
			b.bytes = appendInteger(b.bytes, toInteger(c.numberToPack(argument)), l.size, l.big)
		case 'f':
			b.bytes = b.bytes[:b.Len()+4]
			l.order().PutUint32(b.bytes[b.Len()-4:], math.Float32bits(float32(c.numberToPack(argument))))
		case 'd':
			b.bytes = b.bytes[:b.Len()+8]
			l.order().PutUint64(b.bytes[b.Len()-8:], math.Float64bits(c.numberToPack(argument)))
		case 'c', 's':
			if argument > c.count {
				return c.ArgError(argument, "string expected, got nil")
			}
			text := c.StringArg(argument)
			if l.size == 0 {
				l.size = len(text)
			}
			if c.err == nil && len(text) < l.size {
				// Redis' lua_struct reports the number of the next argument here.
				c.fail(c.ArgError(argument+1, "string too short"))
			}
			if c.err != nil {
				return c.err
			}
			c.steps -= l.size >> 5
			b.AppendString(text[:l.size])
			if l.option == 's' {
				b.AppendByte(0)
			}
		default:
			l.applyControl()
			continue
		}
		argument++
	}
	if err := cmp.Or(c.ChargeSteps(0), c.err); err != nil {
		return err
	}
	return c.returnOrError(b.String())
}

// numberToPack returns a number argument. A missing argument is reported as nil, because Redis' lua_struct pushes a nil after
// the arguments.
func (c *Call) numberToPack(i int) float64 {
	if i > c.count {
		c.fail(c.ArgError(i, "number expected, got nil"))
		return 0
	}
	return c.NumberArg(i)
}

// toInteger is how lua_struct casts a number.
func toInteger(f float64) uint64 {
	if f < 0 {
		return uint64(ToInt(f))
	}
	return toUnsigned(f)
}

func appendInteger(to []byte, n uint64, size int, big bool) []byte {
	for i := range size {
		if big {
			i = size - 1 - i
		}
		to = append(to, byte(n>>(8*i))) // 0 beyond 8 bytes
	}
	return to
}

func readInteger(data string, big, signed bool) float64 {
	var n uint64
	for i := range len(data) {
		if !big {
			i = len(data) - 1 - i
		}
		n = n<<8 | uint64(data[i])
	}
	if !signed {
		return float64(n)
	}
	if sign := ^uint64(0) << ((len(data)*8 - 1) & 63); n&sign != 0 {
		n |= sign
	}
	return float64(int64(n))
}

// within reports whether data has n bytes at offset at. Negative numbers are out of range, because lua_struct treats
// them as unsigned.
func within(data string, at, n int) bool {
	return at >= 0 && n >= 0 && n <= len(data) && at <= len(data)-n
}

func structUnpack(c *Call) error {
	l := c.newPackLayout()
	data, at := c.StringArg(2), c.IntArgOr(3, 1)
	if c.err == nil && at == 0 {
		c.fail(c.ArgError(3, "offset must be 1 or greater"))
	}
	at--
	r := c.resultList()
	for l.nextOption(at) {
		at += l.padding
		if !within(data, at, l.size) {
			return c.ArgError(2, "data string too short")
		}
		if r.count+4 > stackSlots {
			return c.Errorf("stack overflow (too many results)")
		}
		piece := data[at : at+l.size]
		switch l.option {
		case 'x':
		case 'b', 'B', 'h', 'H', 'l', 'L', 'T', 'i', 'I':
			r.push(Number(readInteger(piece, l.big, l.option >= 'a')))
		case 'f':
			r.push(Number(float64(math.Float32frombits(l.order().Uint32([]byte(piece))))))
		case 'd':
			r.push(Number(math.Float64frombits(l.order().Uint64([]byte(piece)))))
		case 'c':
			if l.size == 0 {
				last, ok := ToNumber(r.last())
				if !ok {
					return c.Errorf("format 'c0' needs a previous size")
				}
				r.pop()
				if l.size = ToInt(last); !within(data, at, l.size) {
					return c.ArgError(2, "data string too short")
				}
				piece = data[at : at+l.size]
			}
			r.pushString(piece)
		case 's':
			end := indexByte(data[at:], 0)
			if end < 0 {
				return c.Errorf("unfinished string in data")
			}
			r.pushString(data[at : at+end])
			l.size = end + 1
		default:
			l.applyControl()
		}
		if r.err != nil {
			return r.err
		}
		at += l.size
	}
	r.push(number(float64(at + 1)))
	return r.returnAll()
}

func structSize(c *Call) error {
	l := c.newPackLayout()
	size := 0
	for l.nextOption(size) {
		size += l.padding
		switch {
		case l.option == 's':
			return c.ArgError(1, "option 's' has no fixed size")
		case l.option == 'c' && l.size == 0:
			return c.ArgError(1, "option 'c0' has no fixed size")
		case characters[l.option]&(kindAlpha|kindDigit) == 0:
			l.applyControl()
		}
		size += l.size
	}
	if err := c.ChargeSteps(0); err != nil {
		return err
	}
	return c.Return(number(float64(size)))
}
