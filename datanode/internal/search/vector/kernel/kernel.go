// Package kernel has the inner loops of vector search. They use AVX2 or AVX-512 on amd64 where available, and the hottest use NEON on
// arm64. The portable versions in this file define their results, apart from the rounding of sums. The build tag purego selects them.
//
// The number of elements is that of the first argument, and must be a positive multiple of Width. A function panics if another
// argument is too short.
package kernel

import (
	"encoding/binary"
	"math"
	"math/bits"
)

// Width is the number of elements whose signs fill one word.
const Width = 64

// Planes holds Width integers of four bits. Bit i of word j is bit j of integer i.
type Planes [4]uint64

// Dot returns the inner product of a and b.
func Dot(a, b []float32) float32 { return dot(a, b[:length(a)]) }

// AddScaled adds scale times b to a.
func AddScaled(a, b []float32, scale float32) { addScaled(a, b[:length(a)], scale) }

// DotInt8 returns the inner product of a and the signed bytes b. It must fit into the result.
func DotInt8(a []int16, b []byte) int32 { return dotInt8(a, b[:length(a)]) }

// AddScaledInt8 adds scale times the signed bytes b to a.
func AddScaledInt8(a []float32, b []byte, scale float32) { addScaledInt8(a, b[:length(a)], scale) }

// Hadamard multiplies each element of v by its factor, and then applies the Walsh-Hadamard transform, without normalizing it. The
// length of v must be a power of two. All versions return the same bits.
func Hadamard(v, factors []float32) {
	if bits.OnesCount(uint(len(v))) != 1 {
		panic("kernel: the length is not a power of two")
	}
	hadamard(v, factors[:length(v)])
}

// Quantize stores floor(x*scale + 8) in planes for each element x of v, limited to the range from 0 to 15.
func Quantize(v []float32, planes []Planes, scale float32) {
	quantize(v, planes[:length(v)/Width], scale)
}

// MaskedSum returns the sum of the integers in planes whose bit is set in mask. Bits are counted from the lowest of the first byte.
func MaskedSum(planes []Planes, mask []byte) int {
	_ = mask[8*len(planes)-1]
	return maskedSum(planes, mask)
}

func length[T float32 | int16](v []T) int {
	if len(v) == 0 || len(v)%Width != 0 {
		panic("kernel: the length is not a positive multiple of Width")
	}
	return len(v)
}

func dotPortable(a, b []float32) float32 {
	var s0, s1, s2, s3 float32
	for ; len(a) >= 4 && len(b) >= 4; a, b = a[4:], b[4:] {
		s0 += a[0] * b[0]
		s1 += a[1] * b[1]
		s2 += a[2] * b[2]
		s3 += a[3] * b[3]
	}
	return s0 + s1 + s2 + s3
}

func addScaledPortable(a, b []float32, scale float32) {
	for i, x := range b {
		a[i] += scale * x
	}
}

func dotInt8Portable(a []int16, b []byte) (sum int32) {
	for i, x := range b {
		sum += int32(a[i]) * int32(int8(x))
	}
	return sum
}

func addScaledInt8Portable(a []float32, b []byte, scale float32) {
	for i, x := range b {
		a[i] += scale * float32(int8(x))
	}
}

func hadamardPortable(v, factors []float32) {
	for i, x := range factors {
		v[i] *= x
	}
	for half := 1; half < len(v); half *= 2 {
		for start := 0; start < len(v); start += 2 * half {
			for i := start; i < start+half; i++ {
				v[i], v[i+half] = v[i]+v[i+half], v[i]-v[i+half]
			}
		}
	}
}

func quantizePortable(v []float32, planes []Planes, scale float32) {
	for i := range planes {
		var p0, p1, p2, p3 uint64
		for _, x := range v[i*Width:][:Width] {
			level := uint64(min(max(math.Floor(float64(x*scale)), -8), 7) + 8)
			p0, p1, p2, p3 = p0>>1|level<<63, p1>>1|level>>1<<63, p2>>1|level>>2<<63, p3>>1|level>>3<<63
		}
		planes[i] = Planes{p0, p1, p2, p3}
	}
}

func maskedSumPortable(planes []Planes, mask []byte) (sum int) {
	for i := range planes {
		p, word := &planes[i], binary.LittleEndian.Uint64(mask[8*i:])
		sum += bits.OnesCount64(word&p[0]) + 2*bits.OnesCount64(word&p[1]) + 4*bits.OnesCount64(word&p[2]) + 8*bits.OnesCount64(word&p[3])
	}
	return sum
}
