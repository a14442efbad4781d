package latency

import (
	"fmt"
	"math"
	"testing"
	"time"
)

// The bucket bounds are those that redis-server 7.0 reports.
func TestHistogramBuckets(t *testing.T) {
	var names []int64
	for i := range histogramBuckets {
		names = append(names, bucketMicros(i))
	}
	const want = "[1 2 4 8 16 33 66 132 264 528 1056 2113 4227 8454 16908 33816 67633 135266 270532 541065 1073741]"
	if got := fmt.Sprint(names); got != want {
		t.Errorf("the buckets are %s, want %s", got, want)
	}
	for took, want := range map[time.Duration]int64{
		-1: 1, 0: 1, time.Microsecond: 1, 2 * time.Microsecond: 2, 3 * time.Microsecond: 4, 33 * time.Microsecond: 33, 34 * time.Microsecond: 66,
		132 * time.Microsecond: 132, 133 * time.Microsecond: 264, time.Second: 1073741, time.Hour: 1073741,
	} {
		if got := bucketMicros(bucketOf(took)); got != want {
			t.Errorf("%v is in bucket %d, want %d", took, got, want)
		}
	}
}

// A percentile is the upper bound of the bucket that it falls into.
func TestHistogramQuantile(t *testing.T) {
	var h Histogram
	for i, n := range map[int]uint64{0: 50, 3: 49, 10: 1} {
		h[i].Store(n)
	}
	for share, want := range map[float64]float64{0.5: 1.031, 0.51: 8.255, 0.99: 8.255, 0.991: 1056.767, 1: 1056.767} {
		if got := h.Quantile(share); math.Abs(got-want) > 0.001 {
			t.Errorf("%v of the calls took at most %v µs, want %v", share, got, want)
		}
	}
}
