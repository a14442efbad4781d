// Package tdigest estimates the quantiles of a stream of numbers with Dunning's merging t-digest.
//
// A digest is a sorted list of centroids, each of which stands for some neighbouring observations, followed by a buffer
// of newer ones. When the buffer is full, a compression sorts both and merges neighbours. The nearer a centroid is to
// either end, the less it may weigh, so extreme quantiles are the most accurate.
//
// The capacity, the bound on a centroid's weight and the interpolation are those of RedisBloom, so that a digest gives
// the same answers in both servers. The Go libraries don't: the median of 1, 2, 3 and 10 is 3 in Redis, and 2.5 in
// influxdata/tdigest and caio/go-tdigest. The former also has another bound, and the latter has no buffer and draws
// random numbers.
//
// Products are converted to float64 before they are added, so that no processor fuses the two operations.
package tdigest

import (
	"cmp"
	"math"
	"slices"
)

// CompressionMax bounds the compression, and with it the number of centroids that a query has to sort.
const CompressionMax = 100_000

// Centroid stands for Weight observations, at least one, with a finite Mean.
type Centroid struct {
	Mean   float64
	Weight int64
}

// Header is the state of a digest apart from its centroids.
type Header struct {
	Compression                  int
	Merged, Unmerged             int // The numbers of sorted and of buffered centroids.
	MergedWeight, UnmergedWeight int64
	Compressions                 int64
	Min, Max                     float64
}

// NewHeader returns the header of an empty digest.
func NewHeader(compression int) Header {
	return Header{Compression: compression, Min: math.MaxFloat64, Max: -math.MaxFloat64}
}

// Capacity returns the highest possible Len.
func (h *Header) Capacity() int { return 6*h.Compression + 10 }

// Len returns the number of centroids, including the buffered ones.
func (h *Header) Len() int { return h.Merged + h.Unmerged }

// Room returns how many centroids can be buffered before the next compression.
func (h *Header) Room() int { return h.Capacity() - 1 - h.Len() }

// Observations returns the total weight.
func (h *Header) Observations() int64 { return h.MergedWeight + h.UnmergedWeight }

// RedisBytes returns the memory that the digest takes in Redis.
func (h *Header) RedisBytes() int64 { return 80 + 16*int64(h.Capacity()) }

// Count records a centroid that the caller appends to the buffer. Observations must not overflow.
func (h *Header) Count(c Centroid) {
	h.Unmerged++
	h.UnmergedWeight += c.Weight
	h.Min, h.Max = min(h.Min, c.Mean), max(h.Max, c.Mean)
}

// Digest is a t-digest in memory.
type Digest struct {
	Header
	Centroids []Centroid // The sorted centroids, followed by the buffer.
}

// Add adds a centroid. Observations must not overflow.
func (d *Digest) Add(c Centroid) {
	if d.Room() <= 0 {
		d.Compress()
	}
	d.Count(c)
	d.Centroids = append(d.Centroids, c)
}

// Merge adds the observations of another digest, which it compresses. Observations must not overflow.
func (d *Digest) Merge(from *Digest) {
	d.Compress()
	from.Compress()
	for _, c := range from.Centroids {
		d.Add(c)
	}
	d.Min, d.Max = min(d.Min, from.Min), max(d.Max, from.Max)
}

// Compress merges the buffer into the sorted centroids. It leaves at most half of the capacity in use, unless the digest
// has room and an empty buffer, in which case it does nothing.
func (d *Digest) Compress() {
	if d.Unmerged == 0 && d.Room() > 0 {
		return
	}
	slices.SortFunc(d.Centroids, func(a, b Centroid) int { return cmp.Compare(a.Mean, b.Mean) })
	// A centroid may weigh q(1-q)/scale, where q is the quantile at either of its edges.
	total := float64(d.Observations())
	scale := float64(d.Compression) / (2 * math.Pi * total * math.Log(total))
	room := func(below int64) float64 { return float64(below) / total * (float64(d.Observations()-below) / total) }
	merged, below := d.Centroids[:1], int64(0)
	for _, c := range d.Centroids[1:] {
		last := &merged[len(merged)-1]
		weight := last.Weight + c.Weight
		if float64(weight)*scale > min(room(below), room(below+weight)) {
			merged, below = append(merged, c), below+last.Weight
			continue
		}
		mean := last.Mean + (c.Mean-last.Mean)*float64(c.Weight)/float64(weight)
		if mean > c.Mean { // An overflow, or a rounding error.
			mean = blend(last.Mean, float64(last.Weight), c.Mean, float64(c.Weight))
		}
		*last = Centroid{mean, weight}
	}
	d.Centroids, d.Merged, d.MergedWeight = merged, len(merged), d.Observations()
	d.Unmerged, d.UnmergedWeight = 0, 0
	d.Compressions++
}

// blend returns the weighted mean of low and high, where low <= high.
func blend(low, lowWeight, high, highWeight float64) float64 {
	mean := (float64(low*lowWeight) + float64(high*highWeight)) / (lowWeight + highWeight)
	if !isFinite(mean) {
		share := highWeight / (lowWeight + highWeight)
		mean = float64(low*(1-share)) + float64(high*share)
	}
	return max(low, min(mean, high))
}

func isFinite(f float64) bool { return math.Abs(f) <= math.MaxFloat64 }
