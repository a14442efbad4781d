package latency

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
)

const (
	// LATENCY HISTOGRAM uses the same buckets as Redis. Bucket i counts the durations below histogramUnit << i that fit
	// no earlier bucket. The last bucket also counts all longer durations.
	histogramBuckets = 21
	histogramUnit    = 1032 * time.Nanosecond
)

// Histogram counts a command's calls by their duration. It is safe for concurrent use.
type Histogram [histogramBuckets]atomic.Uint64

// Add counts n calls, each of which took that long.
func (h *Histogram) Add(each time.Duration, n int) { h[bucketOf(each)].Add(uint64(n)) }

// Reset sets all counts to zero.
func (h *Histogram) Reset() {
	for i := range h {
		h[i].Store(0)
	}
}

// bucketOf returns the index of the bucket that counts a duration.
func bucketOf(took time.Duration) int {
	return min(bits.Len64(uint64(max(0, took)/histogramUnit)), histogramBuckets-1)
}

// bucketMicros returns the label of bucket i, which is its upper bound in microseconds. Redis' histograms end at 2^30
// ns.
func bucketMicros(i int) int64 { return (min(int64(histogramUnit)<<i, 1<<30) - 1) / 1000 }

// Calls returns the total number of calls.
func (h *Histogram) Calls() (n uint64) {
	for i := range h {
		n += h[i].Load()
	}
	return n
}

// Quantile returns a quantile of the durations in microseconds, rounded up to a bucket's upper bound. share is between
// 0 and 1.
func (h *Histogram) Quantile(share float64) float64 {
	want, sum := share*float64(h.Calls()), uint64(0)
	for i := range h {
		if sum += h[i].Load(); float64(sum) >= want {
			return float64(min(int64(histogramUnit)<<i, 1<<30)-1) / 1000
		}
	}
	return float64(1<<30) / 1000 // The counters were reset during the loop.
}

// WriteReply writes a command's part of LATENCY HISTOGRAM: the cumulative number of calls for each bucket that isn't empty.
func (h *Histogram) WriteReply(out *family.Reply) {
	var sums [histogramBuckets]int64
	total, shown := int64(0), 0
	for i := range h {
		if n := int64(h[i].Load()); n > 0 {
			total += n
			sums[i] = total
			shown++
		}
	}
	out.Map(2)
	out.BulkString("calls")
	out.Int(total)
	out.BulkString("histogram_usec")
	out.Map(shown)
	for i, sum := range sums {
		if sum > 0 {
			out.Int(bucketMicros(i))
			out.Int(sum)
		}
	}
}
