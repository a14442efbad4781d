package vector

import (
	"encoding/binary"
	"math"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// element converts one type of elements from and to its little-endian bytes.
type element struct {
	bytes int
	value func(b []byte) float64
	bits  func(x float64) uint64
}

func elementOf(e schema.Element) element {
	switch e {
	case schema.Float32:
		return element{4, func(b []byte) float64 { return float64(float32At(b)) }, float32Bits}
	case schema.Float64:
		return element{8, func(b []byte) float64 { return math.Float64frombits(binary.LittleEndian.Uint64(b)) }, math.Float64bits}
	case schema.Float16:
		return element{2, float16Value, float16Bits}
	case schema.BFloat16:
		return element{2, bfloat16Value, bfloat16Bits}
	case schema.Int8:
		return element{1, func(b []byte) float64 { return float64(int8(b[0])) }, func(x float64) uint64 { return uint64(int8(min(max(x, -128), 127))) }}
	case schema.Uint8:
		return element{1, func(b []byte) float64 { return float64(b[0]) }, func(x float64) uint64 { return uint64(min(max(x, 0), 255)) }}
	}
	panic("vector: unknown type of elements " + e)
}

func float32At(b []byte) float32 { return math.Float32frombits(binary.LittleEndian.Uint32(b)) }

func float32Bits(x float64) uint64 { return uint64(math.Float32bits(float32(x))) }

func appendFloat32s(dst []byte, values ...float32) []byte {
	for _, x := range values {
		dst = binary.LittleEndian.AppendUint32(dst, math.Float32bits(x))
	}
	return dst
}

// A bfloat16 is the upper half of a float32.
func bfloat16Value(b []byte) float64 {
	return float64(math.Float32frombits(uint32(binary.LittleEndian.Uint16(b)) << 16))
}

func bfloat16Bits(x float64) uint64 { return shiftToNearest(float32Bits(x), 16) }

// A float16 has the sign, the lowest 5 bits of the exponent and the highest 10 bits of the fraction of a float64 that is smaller by the
// difference of their exponents' biases. That also holds for subnormal numbers.
const (
	float16Scale    = 0x1p1008
	float16Shift    = 42
	float16Sign     = 0x8000
	float16Infinity = 0x7c00
)

func float16Value(b []byte) float64 {
	bits := uint64(binary.LittleEndian.Uint16(b))
	if bits&float16Infinity == float16Infinity {
		return math.NaN()
	}
	return math.Float64frombits(bits&float16Sign<<48|bits&^float16Sign<<float16Shift) * float16Scale
}

func float16Bits(x float64) uint64 {
	magnitude := shiftToNearest(math.Float64bits(math.Abs(x)/float16Scale), float16Shift)
	return math.Float64bits(x)>>48&float16Sign | min(magnitude, float16Infinity)
}

// shiftToNearest shifts right by n bits, and rounds ties to even.
func shiftToNearest(bits uint64, n int) uint64 { return (bits + 1<<(n-1) - 1 + bits>>n&1) >> n }

func (f Field) blobBytes() int { return f.options.Dimensions * f.element.bytes }

// Check returns a search.Error unless blob has the field's length and only finite elements.
func (f Field) Check(blob []byte) error {
	if len(blob) != f.blobBytes() {
		return search.Errorf("Could not add vector with blob size %d (expected size %d)", len(blob), f.blobBytes())
	}
	for i := range f.options.Dimensions {
		if x := f.element.value(blob[i*f.element.bytes:]); math.IsNaN(x) || math.IsInf(x, 0) {
			return search.Errorf("Element %d of the vector is not a finite %s", i, f.options.Element)
		}
	}
	return nil
}

// AppendElement appends x in the field's type. Floats are rounded, and may overflow. Integers are truncated, and limited to their range.
func (f Field) AppendElement(blob []byte, x float64) []byte {
	var b [8]byte
	binary.LittleEndian.PutUint64(b[:], f.element.bits(x))
	return append(blob, b[:f.element.bytes]...)
}

// decode fills dst, which has the field's width, with the elements of blob.
func (f *Field) decode(dst []float32, blob []byte) {
	clear(dst[f.options.Dimensions:])
	if f.options.Element == schema.Float32 {
		decodeFloat32s(dst, blob)
		return
	}
	for i := range f.options.Dimensions {
		dst[i] = float32(f.element.value(blob[i*f.element.bytes:]))
	}
}

func decodeFloat32s(dst []float32, b []byte) {
	for i := range dst[:len(b)/4] {
		dst[i] = float32At(b[4*i : 4*i+4 : 4*i+4])
	}
}
