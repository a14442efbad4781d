package vector

import (
	"math"

	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/vector/kernel"
)

const (
	// elementMax limits the elements of points, so that sums of their squares fit into a float32.
	elementMax = 1e15
	// A sum of squares below squareMin may have lost its precision.
	squareMin = 1e-30
)

// isModerate reports whether a squared norm is far from the overflow and the underflow of a float32.
func isModerate(square float32) bool {
	return square > squareMin && square < elementMax*elementMax
}

// toPoint fills dst with the point of a vector, which is the form that codes and centroids describe: rotated, and normalized for COSINE.
func (v *view) toPoint(dst []float32, blob []byte) []float32 {
	v.t.Meter.Spend(1 + v.width/32)
	v.decode(dst, blob)
	if !isModerate(kernel.Dot(dst, dst)) {
		divisor := v.divisor(blob)
		for i := range v.options.Dimensions {
			dst[i] = float32(min(max(v.element.value(blob[i*v.element.bytes:])/divisor, -elementMax), elementMax))
		}
	}
	if length := norm(dst); v.options.Metric == schema.Cosine && length > 0 {
		scale(dst, 1/length)
	}
	v.rotation.Apply(dst)
	return dst
}

// divisor returns a power of two that brings the largest element of blob close to 1, if the metric ignores lengths. Otherwise it returns 1.
func (f *Field) divisor(blob []byte) float64 {
	if f.options.Metric != schema.Cosine {
		return 1
	}
	largest := 0.0
	for i := 0; i < len(blob); i += f.element.bytes {
		largest = max(largest, math.Abs(f.element.value(blob[i:])))
	}
	_, exponent := math.Frexp(largest)
	return math.Ldexp(1, exponent-1)
}

func norm(v []float32) float32 { return float32(math.Sqrt(float64(kernel.Dot(v, v)))) }

func scale(v []float32, factor float32) {
	for i := range v {
		v[i] *= factor
	}
}

// target is the vector of a query.
type target struct {
	blob     []byte
	elements []float32
	square   float32 // The squared norm.
	point    []float32
}

// setTarget makes a copy of blob the vector that distances are measured from.
func (v *view) setTarget(blob []byte) {
	t := &v.target
	t.blob = append(t.blob[:0], blob...)
	v.decode(t.elements, blob)
	t.square = kernel.Dot(t.elements, t.elements)
	v.toPoint(t.point, blob)
}

// documentDistance returns the distance between the target and the nearest vector of a document, and how many vectors it has read.
func (v *view) documentDistance(doc uint64) (distance float64, vectors int) {
	distance = math.Inf(1)
	for more := true; more; vectors++ {
		var blob []byte
		if blob, more = v.vector(newID(doc, vectors)); blob == nil {
			break
		}
		distance = min(distance, v.distance(blob))
	}
	return distance, vectors
}

// distance returns the distance between the target and a vector. As in Redis, it has single precision unless the elements are FLOAT64.
func (v *view) distance(blob []byte) float64 {
	if v.options.Element == schema.Float64 {
		return v.doubleDistance(blob)
	}
	x, t := v.scratch, &v.target
	v.decode(x, blob)
	if v.options.Metric == schema.L2 {
		kernel.AddScaled(x, t.elements, -1)
		return float64(kernel.Dot(x, x))
	}
	square, product := kernel.Dot(x, x), kernel.Dot(x, t.elements)
	if !isModerate(square) || !isModerate(t.square) {
		return float64(float32(v.doubleDistance(blob)))
	}
	if v.options.Metric == schema.Cosine {
		product = float32(cosine(float64(product), float64(square), float64(t.square)))
	}
	return float64(1 - product)
}

func (v *view) doubleDistance(blob []byte) float64 {
	v.t.Meter.Spend(v.options.Dimensions / 16)
	var difference, product, squareX, squareY float64
	divisorX, divisorY := v.divisor(blob), v.divisor(v.target.blob)
	for i := 0; i < len(blob); i += v.element.bytes {
		x, y := v.element.value(blob[i:])/divisorX, v.element.value(v.target.blob[i:])/divisorY
		difference, product, squareX, squareY = difference+(x-y)*(x-y), product+x*y, squareX+x*x, squareY+y*y
	}
	switch {
	case v.options.Metric == schema.L2:
		return difference
	case v.options.Metric == schema.Cosine:
		return 1 - cosine(product, squareX, squareY)
	case math.IsNaN(product): // It has overflowed in both directions.
		return math.Inf(1)
	}
	return 1 - product
}

// cosine takes the zero vector to be orthogonal to all vectors.
func cosine(product, squareX, squareY float64) float64 {
	if product == 0 {
		return 0
	}
	return min(max(product/math.Sqrt(squareX*squareY), -1), 1)
}
