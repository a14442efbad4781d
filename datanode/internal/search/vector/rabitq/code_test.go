package rabitq

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/search/vector/kernel"
)

// Stored codes are useless if one of these values changes, or differs between processors.
func TestStoredFormat(t *testing.T) {
	ramp := func(width int) []float32 {
		v := make([]float32, width)
		for i := range v {
			v[i] = float32(i%7 - 3)
		}
		return v
	}
	var sums []uint32
	for _, width := range []int{64, 192, 768, 1024, 1984} {
		v := ramp(width)
		NewRotation(width, 42).Apply(v)
		b, _ := binary.Append(nil, binary.LittleEndian, v)
		sums = append(sums, crc32.ChecksumIEEE(b))
	}
	if got := fmt.Sprintf("%x %x", sums, AppendCode(nil, ramp(64))); got != "[faafda57 98038370 da116bf7 c4062dfc 332de69b] 743e81418a7c16402400783c1e8fc7e3f178" {
		t.Error(got)
	}
}

// Sparse vectors are the hardest for the rotation, and so are widths just below a power of two.
func TestEstimatesKeepTheirError(t *testing.T) {
	const trials = 1000
	random := rand.New(rand.NewPCG(1, 2))
	for _, width := range []int{64, 768, 1984} {
		for _, product := range []float64{0, 0.8} {
			var q Query
			var sum, squares float64
			for seed := range uint64(trials) {
				a, b, i := make([]float32, width), make([]float32, width), random.IntN(width-1)
				a[i], b[i], b[i+1] = 1, float32(product), float32(math.Sqrt(1-product*product))
				rotation := NewRotation(width, seed)
				rotation.Apply(a)
				rotation.Apply(b)
				if got := float64(kernel.Dot(a, b)); math.Abs(got-product) > 1e-5 {
					t.Fatalf("width %d: the rotation turns a product of %v into %v", width, product, got)
				}
				q.Set(a)
				miss := (q.Dot(AppendCode(nil, b)) - product) / q.Error
				sum, squares = sum+miss, squares+miss*miss
			}
			if bias, deviation := sum/trials, math.Sqrt(squares/trials); math.Abs(bias) > 0.2 || deviation > 1.08 {
				t.Errorf("width %d, product %v: bias %.2f and deviation %.2f, in units of Error", width, product, bias, deviation)
			}
		}
	}
}
