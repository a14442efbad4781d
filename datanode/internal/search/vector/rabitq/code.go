// Package rabitq compresses vectors to one bit for each dimension, and estimates inner products from these codes. It follows the
// RaBitQ method of Gao and Long: after a random rotation, the signs of a vector give an unbiased estimate with a known error.
//
// The width of a vector is its number of dimensions, padded with zeros to a multiple of kernel.Width.
package rabitq

import (
	"encoding/binary"
	"math"
	"math/bits"

	"github.com/atolldb/atoll/datanode/internal/search/vector/kernel"
)

// Code is a compressed vector. Its little-endian fields are the vector's norm (float32), its squared norm divided by the sum of its
// absolute values (float32), the number of set bits (uint16), and a bit for each element, which is set if the element is positive.
type Code []byte

const headerBytes = 10

// CodeBytes returns the length of a Code.
func CodeBytes(width int) int { return headerBytes + width/8 }

// AppendCode appends the code of a rotated vector.
func AppendCode(dst []byte, v []float32) []byte {
	start, ones, sum := len(dst), 0, 0.0
	dst = append(dst, make([]byte, headerBytes)...)
	for rest := v; len(rest) > 0; rest = rest[64:] {
		var negative uint64
		for i, x := range rest[:64] {
			negative |= uint64(math.Float32bits(x)>>31) << i
			sum += math.Abs(float64(x))
		}
		ones += bits.OnesCount64(^negative)
		dst = binary.LittleEndian.AppendUint64(dst, ^negative)
	}
	if square := float64(kernel.Dot(v, v)); square > 0 {
		binary.LittleEndian.PutUint32(dst[start:], math.Float32bits(float32(math.Sqrt(square))))
		binary.LittleEndian.PutUint32(dst[start+4:], math.Float32bits(float32(square/sum)))
	}
	binary.LittleEndian.PutUint16(dst[start+8:], uint16(ones))
	return dst
}

// Norm returns the Euclidean norm of the vector.
func (c Code) Norm() float64 { return float64(math.Float32frombits(binary.LittleEndian.Uint32(c))) }

// The elements of a rotated vector are close to normally distributed, which determines these constants.
const (
	// levelStep is the distance between the 16 levels of a Query, in standard deviations of its elements.
	levelStep = 0.4
	// unitError is the standard deviation of an estimate for unit vectors, times the square root of their width. The signs contribute
	// sqrt(π/2 - 1), and the levels the rest.
	unitError = 0.77
)

// Query is a rotated vector with four bits for each element, ready to be multiplied with codes.
type Query struct {
	Norm float64
	// Error, times a code's norm, bounds the standard deviation of Dot.
	Error float64

	planes []kernel.Planes
	step   float64 // An element is about step * (level - 7.5).
	sum    int     // The sum of level - 7.5 over all elements.
}

// Set replaces the query's vector, whose width must stay the same.
func (q *Query) Set(v []float32) {
	if q.planes == nil {
		q.planes = make([]kernel.Planes, len(v)/kernel.Width)
	}
	q.Norm = math.Sqrt(float64(kernel.Dot(v, v)))
	deviation := q.Norm / math.Sqrt(float64(len(v)))
	q.step, q.Error, q.sum = levelStep*deviation, unitError*deviation, -15*len(v)/2
	kernel.Quantize(v, q.planes, float32(min(1/q.step, math.MaxFloat32)))
	for _, p := range q.planes {
		for i, plane := range p {
			q.sum += bits.OnesCount64(plane) << i
		}
	}
}

// Dot estimates the inner product of the query and the vector of a code.
func (q *Query) Dot(c Code) float64 {
	scale, ones := math.Float32frombits(binary.LittleEndian.Uint32(c[4:])), int(binary.LittleEndian.Uint16(c[8:]))
	return float64(scale) * q.step * float64(2*kernel.MaskedSum(q.planes, c[headerBytes:])-15*ones-q.sum)
}
