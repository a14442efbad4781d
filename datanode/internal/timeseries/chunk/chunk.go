// Package chunk compresses consecutive samples of a time series without loss.
//
// The usual way is that of Gorilla: the XOR of each value with the one before, in a stream of bits. But most measurements
// are short decimals, and 21.37 and 21.38 differ in six bytes of their binary form. So a value is stored as an integer,
// its digits, to be divided by a power of ten, its scale, if that gives back exactly the same bits. XOR is the fallback.
// Records consist of whole bytes, so an append changes no earlier byte, and decoding is a few instructions per sample.
//
// A chunk is the first timestamp as a uvarint, followed by the samples. A sample has a step record if its distance from
// the previous sample differs from the distance before, and then a value record:
//
//	110xxxxx                 the step changes by x-16
//	opStep varint            the step changes by that much
//	0xxxxxxx                 the digits change by x-64
//	10xxxxxx xxxxxxxx        the digits change by x-8192
//	opDigits varint          the digits change by that much
//	opScale byte varint      a new scale and new digits
//	opXOR+n, n bytes         the XOR with the previous value, little-endian
//	opXOR32+n, n bytes       the same without its 29 low bits, which are zero in values that were 32-bit floats
//
// The step, the digits, the scale and the previous value start at zero.
package chunk

import (
	"encoding/binary"
	"errors"
	"math"
	"math/bits"
)

// ErrCorrupt means that bytes are not a chunk.
var ErrCorrupt = errors.New("a chunk of samples is malformed")

// Sample is a value at a time, which is not negative and usually counts Unix milliseconds.
type Sample struct {
	Time  int64
	Value float64
}

const (
	// SampleBytesMax is the most that one sample adds to a chunk.
	SampleBytesMax = 21
	// ScaleMax is the highest scale. Higher powers of ten are not exact as a float64.
	ScaleMax = 22

	digitsEnd   = 1e14 // Longer decimals take no less space than their XOR.
	float32Zero = 29
)

// The first bytes of records.
const (
	opDigits14 = 0x80
	opStep5    = 0xc0
	opStep     = 0xe0
	opDigits   = 0xe1
	opScale    = 0xe2
	opXOR      = 0xf0
	opXOR32    = opXOR + 9
)

// Encoder is the state after the last sample of a chunk. A caller that stores it can append without decoding the chunk.
type Encoder struct {
	Last         Sample
	Step, Digits int64
	Scale        uint8
}

// Append appends x, which must be later than e.Last, to the chunk b. If b is empty, it starts a new chunk with any sample.
func (e *Encoder) Append(b []byte, x Sample) []byte {
	if len(b) == 0 {
		*e = Encoder{Last: Sample{Time: x.Time}}
		b = binary.AppendUvarint(b, uint64(x.Time))
	}
	step := x.Time - e.Last.Time
	if change := step - e.Step; change < -16 || change >= 16 {
		b = binary.AppendVarint(append(b, opStep), change)
	} else if change != 0 {
		b = append(b, opStep5|byte(change+16))
	}
	b = e.appendValue(b, x.Value)
	e.Last, e.Step = x, step
	return b
}

func (e *Encoder) appendValue(b []byte, v float64) []byte {
	digits, exact := digitsAt(v, e.Scale)
	if !exact {
		return e.appendAtNewScale(b, v)
	}
	change := digits - e.Digits
	e.Digits = digits
	switch {
	case change >= -64 && change < 64:
		return append(b, byte(change+64))
	case change >= -8192 && change < 8192:
		return binary.BigEndian.AppendUint16(b, opDigits14<<8|uint16(change+8192))
	case e.Scale >= 3 && digits%1000 == 0: // One long decimal must not make the rest of the chunk long.
		return e.appendAtNewScale(b, v)
	}
	return binary.AppendVarint(append(b, opDigits), change)
}

// appendAtNewScale appends v at the lowest scale that is exact, or as an XOR if there is none.
func (e *Encoder) appendAtNewScale(b []byte, v float64) []byte {
	scale := uint8(ScaleMax)
	for scale > 0 && math.Abs(v)*math.Pow10(int(scale)) >= digitsEnd {
		scale--
	}
	if digits, exact := digitsAt(v, scale); exact {
		for scale > 0 && digits%10 == 0 {
			scale, digits = scale-1, digits/10
		}
		e.Scale, e.Digits = scale, digits
		return binary.AppendVarint(append(b, opScale, scale), digits)
	}
	op, xor := opXOR, math.Float64bits(v)^math.Float64bits(e.Last.Value)
	if bits.TrailingZeros64(xor) >= float32Zero {
		op, xor = opXOR32, xor>>float32Zero
	}
	n := (bits.Len64(xor) + 7) / 8
	return binary.LittleEndian.AppendUint64(append(b, byte(op+n)), xor)[:len(b)+1+n]
}

func digitsAt(v float64, scale uint8) (digits int64, exact bool) {
	power := math.Pow10(int(scale))
	rounded := math.RoundToEven(v * power)
	digits = int64(rounded)
	return digits, math.Abs(rounded) < digitsEnd && math.Float64bits(float64(digits)/power) == math.Float64bits(v)
}

// FirstTime returns the time of a chunk's first sample, or 0 if b is empty.
func FirstTime(b []byte) int64 {
	t, _ := binary.Uvarint(b)
	return int64(t)
}
