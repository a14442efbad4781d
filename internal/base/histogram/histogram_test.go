package histogram

import (
	"testing"
	"time"
)

func TestBuckets(t *testing.T) {
	for d := time.Microsecond; d < 2*time.Minute; d += d / 17 {
		if bound := upperBound(BucketOf(d)); bound <= d || bound > d+d/4+unit/8 {
			t.Fatalf("%v is in a bucket that ends at %v", d, bound)
		}
	}
	// Nodes of different releases must agree on the numbers.
	for d, want := range map[time.Duration]int{-1: 0, time.Microsecond: 3, time.Millisecond: 43, time.Second: 83, time.Hour: Buckets - 1} {
		if got := BucketOf(d); got != want {
			t.Errorf("%v is in bucket %d, want %d", d, got, want)
		}
	}
}

func TestP99OfMergedCounts(t *testing.T) {
	fast, slow := uint32(BucketOf(time.Microsecond)), uint32(BucketOf(time.Second))
	var c Counts
	for _, step := range []struct {
		more Counts
		want time.Duration
	}{
		{nil, 0}, {Counts{fast: 990, slow: 10}, upperBound(int(fast))}, {Counts{slow: 1}, upperBound(int(slow))}, {Counts{9999: 50, 999: 50}, upperBound(Buckets - 1)},
	} {
		if c.Add(step.more); c.P99() != step.want || len(c) > 3 {
			t.Errorf("the p99 of %v is %v, want %v", c, c.P99(), step.want)
		}
	}
}

func TestMeanAgreesWithTheBuckets(t *testing.T) {
	bucket := BucketOf(time.Second)
	for sum, want := range map[time.Duration]time.Duration{2 * time.Second: time.Second, time.Minute: upperBound(bucket), 0: upperBound(bucket - 1)} {
		if got := (Counts{uint32(bucket): 2}).Mean(sum); got != want {
			t.Errorf("the mean for a sum of %v is %v, want %v", sum, got, want)
		}
	}
}
