package kernel

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/atolldb/atoll/rpc/seedtest"
)

// random returns integers from -limit to limit, at an unaligned address.
func random[T float32 | int16 | byte](r *rand.Rand, n, limit int) []T {
	v := make([]T, n+1)[1:]
	for i := range v {
		v[i] = T(r.IntN(2*limit+1) - limit)
	}
	return v
}

// The sums are of small integers, so their order doesn't matter.
func TestKernelsAsPortable(t *testing.T) {
	r := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	for _, n := range []int{64, 128, 192, 512, 768, 32768} {
		check := func(name string, same bool) {
			if !same {
				t.Errorf("%s of %d elements differs", name, n)
			}
		}
		a, b, words, bytes := random[float32](r, n, 20), random[float32](r, n, 20), random[int16](r, n, 32767), random[byte](r, n, 128)
		check("Dot", Dot(a, b) == dotPortable(a, b))
		check("DotInt8", DotInt8(words, bytes) == dotInt8Portable(words, bytes))

		want := slices.Clone(a)
		AddScaled(a, b, -0.5)
		addScaledPortable(want, b, -0.5)
		check("AddScaled", slices.Equal(a, want))
		AddScaledInt8(a, bytes, 0.25)
		addScaledInt8Portable(want, bytes, 0.25)
		check("AddScaledInt8", slices.Equal(a, want))

		planes, wantPlanes := make([]Planes, n/Width), make([]Planes, n/Width)
		Quantize(a, planes, 0.3)
		quantizePortable(a, wantPlanes, 0.3)
		check("Quantize", slices.Equal(planes, wantPlanes))
		check("MaskedSum", MaskedSum(planes, bytes) == maskedSumPortable(planes, bytes))

		if n&(n-1) == 0 {
			AddScaled(b, a, 0.123)
			Hadamard(a, b)
			hadamardPortable(want, b)
			check("Hadamard", slices.Equal(a, want))
		}
	}
}

func TestBadLengthsPanic(t *testing.T) {
	for name, call := range map[string]func(){
		"empty":        func() { Dot(nil, nil) },
		"odd":          func() { Dot(make([]float32, 65), make([]float32, 65)) },
		"short":        func() { DotInt8(make([]int16, 128), make([]byte, 64)) },
		"no planes":    func() { MaskedSum(nil, nil) },
		"power of two": func() { Hadamard(make([]float32, 192), make([]float32, 192)) },
	} {
		t.Run(name, func(t *testing.T) {
			defer func() { _ = recover() }()
			call()
			t.Error("no panic")
		})
	}
}
