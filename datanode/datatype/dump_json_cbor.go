package datatype

import (
	"math"
	"strconv"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/datanode/rdb"
)

// RedisJSON 8.8 writes a document as CBOR (RFC 8949), and an array of like numbers as a typed array (RFC 8746). It only
// writes definite lengths, and doesn't compress. CBOR libraries decode into Go maps, which lose the order of members,
// and don't know typed arrays. So this file converts the subset directly to text.

// The major types of CBOR.
const (
	cborUnsigned = iota
	cborNegative
	cborBytes
	cborText
	cborArray
	cborMap
	cborTag
	cborSimple
)

// cborReader converts one CBOR document.
type cborReader struct {
	*jsonDump
	in rdb.Decoder
}

func (r *jsonDump) readCBOR(b []byte) {
	c := cborReader{r, decoder(b)}
	if c.readItem(0); c.in.Err != nil || len(c.in.Rest) > 0 {
		r.Fail()
	}
}

// readHeader reads the start of an item. width is the size of the argument in bytes, or 0 if it is part of the first byte.
func (c *cborReader) readHeader() (major, argument uint64, width int) {
	first := c.in.Uint(1)
	switch major, argument = first>>5, first&31; {
	case argument > 27:
		c.in.Fail()
	case argument >= 24:
		width = 1 << (argument - 24)
		argument = c.in.BigEndian(width)
	}
	if c.in.Err != nil {
		c.Fail()
	}
	return major, argument, width
}

// readBytes reads a byte string or a text string, whichever major names.
func (c *cborReader) readBytes(major uint64) []byte {
	is, n, _ := c.readHeader()
	if is != major {
		c.Fail()
	}
	return c.in.Take(n)
}

func (c *cborReader) readItem(depth int) {
	const simpleFalse, simpleTrue, simpleNull = 20, 21, 22
	switch major, n, width := c.readHeader(); {
	case major == cborUnsigned:
		c.addUint(n)
	case major == cborNegative && n <= math.MaxInt64:
		c.addInt(-1 - int64(n))
	case major == cborText:
		c.addQuoted(c.in.Take(n))
	case major == cborArray:
		c.addContainer("[]", depth, n, func() { c.readItem(depth + 1) })
	case major == cborMap:
		c.addContainer("{}", depth, n, func() {
			c.addQuoted(c.readBytes(cborText))
			c.add(':')
			c.readItem(depth + 1)
		})
	case major == cborTag:
		c.readTypedArray(n, depth)
	case major != cborSimple:
		c.Fail()
	case width == 2:
		c.addFloat(float16(n), 64)
	case width == 4:
		c.addFloat(float64(math.Float32frombits(uint32(n))), 64)
	case width == 8:
		c.addFloat(math.Float64frombits(n), 64)
	case n == simpleFalse, n == simpleTrue:
		c.addWord(strconv.FormatBool(n == simpleTrue))
	case n == simpleNull:
		c.addWord("null")
	default:
		c.Fail()
	}
}

// readTypedArray reads the little-endian numbers after a tag. Floats get the digits that JSON.GET shows in Redis, which are
// the fewest that identify the number at the array's precision.
func (c *cborReader) readTypedArray(tag uint64, depth int) {
	const tagBfloat16 = 0x10000 // RedisJSON's own tag.
	in := decoder(c.readBytes(cborBytes))
	width := 1 << (tag & 3)
	var element func()
	switch tag {
	case 64, 69, 70, 71:
		element = func() { c.addUint(in.Uint(width)) }
	case 72, 77, 78, 79:
		element = func() { c.addInt(in.Int(width)) }
	case 84:
		width, element = 2, func() { c.addFloat(jsondoc.FP16.ShortestDecimal(float16(in.Uint(2))), 64) }
	case tagBfloat16:
		width, element = 2, func() {
			c.addFloat(jsondoc.BF16.ShortestDecimal(float64(math.Float32frombits(uint32(in.Uint(2)<<16)))), 64)
		}
	case 85:
		width, element = 4, func() { c.addFloat(float64(math.Float32frombits(uint32(in.Uint(4)))), 32) }
	case 86:
		width, element = 8, func() { c.addFloat(math.Float64frombits(in.Uint(8)), 64) }
	}
	if element == nil || len(in.Rest)%width != 0 {
		c.Fail()
		return
	}
	c.addContainer("[]", depth, uint64(len(in.Rest)/width), element)
}

// float16 decodes an IEEE 754 half-precision number. It returns NaN for the infinities too.
func float16(bits uint64) float64 {
	sign, exponent, fraction := 1-2*float64(bits>>15), int(bits>>10&31), float64(bits&1023)
	switch exponent {
	case 0:
		return sign * math.Ldexp(fraction, -24)
	case 31:
		return math.NaN()
	}
	return sign * math.Ldexp(1024+fraction, exponent-25)
}

// ShortestElement maps a number in a JSON array, and the number that Redis shows for it, to the same result. RedisJSON
// stores an array with 16 or 32 bits per element if that loses nothing, and then shows fewer digits: 0.1 for
// 0.10000000149011612.
func ShortestElement(f float64) float64 {
	single := float64(float32(f))
	short, _ := strconv.ParseFloat(strconv.FormatFloat(single, 'e', -1, 32), 64)
	switch {
	case f != single && f != short:
		return f
	case single == math.Trunc(single):
		return short
	case jsondoc.FP16.Round(single) == single:
		return jsondoc.FP16.ShortestDecimal(single)
	case jsondoc.BF16.Round(single) == single:
		return jsondoc.BF16.ShortestDecimal(single)
	}
	return short
}
