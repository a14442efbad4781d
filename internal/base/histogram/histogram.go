// Package histogram counts durations in logarithmic buckets, so that the counts of several nodes and intervals can be
// added up before a percentile is taken. Data nodes report the numbers of the buckets, so their bounds must not change.
package histogram

import (
	"math/bits"
	"time"
)

const (
	// Buckets is the number of buckets. Each doubling has four, so a bucket's upper bound is at most a quarter above its
	// durations, from 1 µs on. The last bucket ends at 137 s, and also counts all longer durations.
	Buckets = 112
	unit    = 256 * time.Nanosecond
)

// BucketOf returns the number of the bucket that counts d.
func BucketOf(d time.Duration) int {
	units := uint64(max(d, 0) / unit)
	shift := max(bits.Len64(units)-3, 0)
	return min(4*shift+int(units>>shift), Buckets-1)
}

func upperBound(bucket int) time.Duration {
	shift := max(bucket/4-1, 0)
	return time.Duration(bucket-4*shift+1) << shift * unit
}

// Counts holds the number of durations in each bucket that isn't empty. Nil is an empty histogram.
type Counts map[uint32]uint64

// Add adds more to c. A bucket that doesn't exist counts as the last one, which bounds the size of c.
func (c *Counts) Add(more Counts) {
	if *c == nil && len(more) > 0 {
		*c = make(Counts, len(more))
	}
	for bucket, n := range more {
		(*c)[min(bucket, Buckets-1)] += n
	}
}

// Mean returns the mean of the durations, or 0 if there are none. sum is their total. It may be inexact, because it has a part of a
// duration that has not ended or lacks a part of one that began earlier, so the result is kept within what the buckets allow.
func (c Counts) Mean(sum time.Duration) time.Duration {
	var least, most, n float64
	for bucket, count := range c {
		if bucket > 0 {
			least += float64(count) * float64(upperBound(int(bucket)-1))
		}
		most, n = most+float64(count)*float64(upperBound(int(bucket))), n+float64(count)
	}
	return time.Duration(min(max(float64(sum), least), most) / max(n, 1))
}

// P99 returns the 99th percentile, rounded up to the upper bound of its bucket, or 0 if there are no durations.
func (c Counts) P99() time.Duration {
	var ordered [Buckets]uint64
	var total uint64
	for bucket, n := range c {
		ordered[min(bucket, Buckets-1)] += n
		total += n
	}
	above := total / 100
	for bucket := Buckets - 1; bucket >= 0; bucket-- {
		if ordered[bucket] > above {
			return upperBound(bucket)
		}
		above -= ordered[bucket]
	}
	return 0
}
