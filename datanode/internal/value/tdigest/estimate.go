package tdigest

import (
	"math"
	"sort"
)

// Estimator answers queries about a digest. Its floating-point results are NaN if the digest is empty.
//
// It treats the value as a piecewise linear function of the rank. A single observation is known exactly, so the function
// is flat for one rank. A heavier centroid only gives a point, at the middle of its ranks.
type Estimator struct {
	Total, Min, Max float64 // The number of observations, and the smallest and the largest.
	centroids       []Centroid
	spans           []span
}

// span is a centroid with the ranks [start, end).
type span struct{ mean, start, end float64 }

// flat returns the ranks between which the estimated value is the span's mean.
func (s span) flat() (from, to float64) {
	if s.end-s.start == 1 {
		return s.start, s.end
	}
	return (s.start + s.end) / 2, (s.start + s.end) / 2
}

// Estimator compresses the digest. The result is valid until the digest changes.
func (d *Digest) Estimator() *Estimator {
	d.Compress()
	e := &Estimator{float64(d.Observations()), d.Min, d.Max, d.Centroids, make([]span, 0, d.Len()+2)}
	var rank int64
	for i, c := range d.Centroids {
		// An outermost centroid contains an extreme observation, which is known exactly.
		if i == 0 && c.Weight > 1 && c.Mean > d.Min {
			e.spans = append(e.spans, span{d.Min, 0, 1})
		}
		e.spans, rank = append(e.spans, span{c.Mean, float64(rank), float64(rank + c.Weight)}), rank+c.Weight
		if i == d.Len()-1 && c.Weight > 1 && c.Mean < d.Max {
			e.spans = append(e.spans, span{d.Max, e.Total - 1, e.Total})
		}
	}
	return e
}

// Quantile returns the value below which the fraction q of the observations lie. q must be in [0, 1].
func (e *Estimator) Quantile(q float64) float64 {
	rank := float64(q * e.Total)
	i := sort.Search(len(e.spans), func(i int) bool { _, to := e.spans[i].flat(); return to > rank })
	switch {
	case e.Total == 0:
		return math.NaN()
	case i == 0:
		return e.Min
	case i == len(e.spans):
		return e.Max
	}
	_, left := e.spans[i-1].flat()
	right, _ := e.spans[i].flat()
	if rank >= right {
		return e.spans[i].mean
	}
	return blend(e.spans[i-1].mean, right-rank, e.spans[i].mean, rank-left)
}

// CDF returns the fraction of the observations that are below value. Those equal to it count half.
func (e *Estimator) CDF(value float64) float64 {
	i := sort.Search(len(e.spans), func(i int) bool { return e.spans[i].mean >= value })
	above := sort.Search(len(e.spans), func(i int) bool { return e.spans[i].mean > value })
	switch {
	case e.Total == 0:
		return math.NaN()
	case i < above:
		return (e.spans[i].start + e.spans[above-1].end) / 2 / e.Total
	case i == 0:
		return 0
	case i == len(e.spans):
		return 1
	}
	_, left := e.spans[i-1].flat()
	right, _ := e.spans[i].flat()
	scale := overflowScale(e.spans[i-1].mean, e.spans[i].mean)
	low, high := e.spans[i-1].mean*scale, e.spans[i].mean*scale
	return min(right, left+(right-left)*(value*scale-low)/(high-low)) / e.Total
}

// TrimmedMean returns the mean of the observations between two quantiles, where 0 <= low < high <= 1.
func (e *Estimator) TrimmedMean(low, high float64) float64 {
	from, to, scale := math.Floor(low*e.Total), math.Ceil(high*e.Total), overflowScale(e.Min, e.Max)
	var rank, sum, count float64
	for _, c := range e.centroids {
		end := rank + float64(c.Weight)
		inside := max(0, min(end, to)-max(rank, from))
		rank, sum, count = end, sum+float64(c.Mean*scale*inside), count+inside
	}
	if count == 0 {
		return e.Quantile(low)
	}
	return max(e.Min, min(sum/count/scale, e.Max))
}

// overflowScale returns a power of two that makes the numbers in [low, high] small enough to be multiplied by any weight.
func overflowScale(low, high float64) float64 {
	if max(-low, high) > 0x1p950 {
		return 0x1p-70
	}
	return 1
}
