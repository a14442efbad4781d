package rabitq

import (
	"math"
	"math/bits"

	"github.com/atolldb/atoll/datanode/internal/search/vector/kernel"
)

// Rotation is a pseudo-random orthogonal transform. It is part of the stored format, and gives the same bits on all processors.
//
// A dense matrix would cost n² operations. Instead, each of several passes flips random signs and applies the Walsh-Hadamard
// transform. That needs a power of two, so the passes take turns on the start, the end and the middle of the vector.
type Rotation struct {
	factors []float32 // For each pass and element: the sign, divided by the square root of the pass's length.
}

const passes = 8

// NewRotation returns the rotation of vectors with the given width.
func NewRotation(width int, seed uint64) Rotation {
	block := 1 << (bits.Len(uint(width)) - 1)
	scale := math.Float32bits(float32(1 / math.Sqrt(float64(block))))
	factors := make([]float32, passes*block)
	for start := 0; start < len(factors); start += 64 {
		signs := splitMix64(&seed)
		for i := range 64 {
			factors[start+i] = math.Float32frombits(scale | uint32(signs>>i)<<31)
		}
	}
	return Rotation{factors}
}

// splitMix64 is the generator of Steele, Lea and Flood.
func splitMix64(state *uint64) uint64 {
	*state += 0x9e3779b97f4a7c15
	z := *state
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// Apply rotates v in place.
func (r Rotation) Apply(v []float32) {
	block := len(r.factors) / passes
	starts := [...]int{0, len(v) - block, (len(v) - block) / 2}
	for pass := range passes {
		kernel.Hadamard(v[starts[pass%len(starts)]:][:block], r.factors[pass*block:])
	}
}
