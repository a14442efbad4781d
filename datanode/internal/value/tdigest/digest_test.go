package tdigest

import (
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"sort"
	"testing"

	"github.com/atolldb/atoll/rpc/seedtest"
)

func encode(d *Digest) []byte {
	b := d.Append(nil)
	for _, c := range d.Centroids {
		b = c.Append(b)
	}
	return b
}

func decode(b []byte) (*Digest, bool) {
	if h, ok := DecodeHeader(b); ok {
		return Decode(h, b[HeaderBytes:])
	}
	return nil, false
}

// checkDigest checks what must hold for every digest with observations.
func checkDigest(t *testing.T, d *Digest) {
	t.Helper()
	if again, ok := decode(encode(d)); !ok || !reflect.DeepEqual(again, d) {
		t.Fatalf("%+v doesn't decode", d)
	}
	e := d.Estimator()
	if !d.Valid() || d.Len() > d.Capacity()/2 {
		t.Fatalf("the compression has left %+v", d)
	}
	within := func(f, low, high float64) bool { return f >= low && f <= high }
	for q := 0.0; q < 1; q += 1.0 / 64 {
		value := e.Quantile(q)
		if !within(value, d.Min, d.Max) || !within(e.CDF(value), 0, 1) || !within(e.TrimmedMean(q, 1), d.Min, d.Max) {
			t.Fatalf("at %v, the quantile is %v, its CDF %v and the trimmed mean %v: %+v", q, value, e.CDF(value), e.TrimmedMean(q, 1), d)
		}
	}
	if e.Quantile(0) != d.Min || e.Quantile(1) != d.Max {
		t.Fatalf("the extremes of %+v are estimated as %v and %v", d, e.Quantile(0), e.Quantile(1))
	}
}

func TestExtremeValuesAndWeights(t *testing.T) {
	r := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	for range 2000 {
		d, weightMax := &Digest{Header: NewHeader(1 + r.IntN(12))}, int64(1)<<r.IntN(55)
		for range 1 + r.IntN(1<<r.IntN(9)) {
			size := []float64{0, 5e-324, 1, r.Float64(), r.Float64() * math.MaxFloat64, math.MaxFloat64}[r.IntN(6)]
			d.Add(Centroid{math.Copysign(size, r.NormFloat64()), 1 + r.Int64N(weightMax)})
		}
		checkDigest(t, d)
	}
}

func TestSumsDoNotOverflow(t *testing.T) {
	const huge = 0x1p1023
	d := &Digest{Header: NewHeader(100)}
	d.Add(Centroid{-huge, 8})
	d.Add(Centroid{huge, 8})
	e := d.Estimator()
	if got := [...]float64{e.Quantile(0.625), e.CDF(huge / 2), e.TrimmedMean(0, 1)}; got != [...]float64{huge / 2, 0.625, 0} {
		t.Errorf("got %v", got)
	}
}

// An outermost centroid with several observations is interpolated towards the extreme.
func TestHeavyOutermostCentroids(t *testing.T) {
	d := &Digest{Header{Compression: 1, Merged: 2, MergedWeight: 32, Min: 0, Max: 100}, []Centroid{{14, 16}, {86, 16}}}
	e := d.Estimator()
	for rank, value := range map[float64]float64{0.5: 0, 4: 6, 16: 50, 28: 94, 31.5: 100} {
		if e.Quantile(rank/32) != value || e.CDF(value) != rank/32 {
			t.Errorf("rank %v has the value %v, and %v the rank %v", rank, e.Quantile(rank/32), value, 32*e.CDF(value))
		}
	}
}

// The error shrinks towards the ends, also for a digest that is merged from many. The values are fixed.
func TestAccuracy(t *testing.T) {
	const n = 100_000
	r := rand.New(rand.NewPCG(1, 2))
	whole, merged := &Digest{Header: NewHeader(100)}, &Digest{Header: NewHeader(100)}
	var values []float64
	for len(values) < n {
		part := &Digest{Header: NewHeader(100)}
		for range 2000 {
			c := Centroid{r.NormFloat64(), 1}
			whole.Add(c)
			part.Add(c)
			values = append(values, c.Mean)
		}
		merged.Merge(part)
	}
	slices.Sort(values)
	for name, d := range map[string]*Digest{"whole": whole, "merged": merged} {
		for q, errorMax := range map[float64]float64{0.001: 0.0002, 0.01: 0.001, 0.5: 0.005, 0.99: 0.001, 0.999: 0.0002} {
			if got := float64(sort.SearchFloat64s(values, d.Estimator().Quantile(q))) / n; math.Abs(got-q) > errorMax {
				t.Errorf("%s: the estimate of the quantile %v is the quantile %v", name, q, got)
			}
		}
	}
}

func FuzzDecode(f *testing.F) {
	d := &Digest{Header: NewHeader(1)}
	for i := range 20 {
		f.Add(encode(d))
		d.Add(Centroid{float64(i * i % 11), int64(1 + i*i)})
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if d, ok := decode(b); ok && d.Observations() < math.MaxInt64 {
			d.Add(Centroid{1, 1})
			checkDigest(t, d)
		}
	})
}

func BenchmarkAdd(b *testing.B) {
	d, r := &Digest{Header: NewHeader(100)}, rand.New(rand.NewPCG(1, 2))
	for b.Loop() {
		d.Add(Centroid{r.Float64(), 1})
	}
}
