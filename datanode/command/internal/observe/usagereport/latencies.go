package usagereport

import (
	"slices"

	"github.com/atolldb/atoll/internal/base/histogram"
)

// latencies is a histogram.Counts as a list. An active namespace keeps several, most with a few buckets, for which a map
// takes five times the memory. Nil is an empty histogram.
type latencies []bucketCount

type bucketCount struct {
	bucket uint32
	n      uint64
}

func latenciesOf(counts histogram.Counts) latencies {
	list := slices.Grow(latencies(nil), len(counts))
	for bucket, n := range counts {
		list = append(list, bucketCount{bucket, n})
	}
	slices.SortFunc(list, compareBuckets)
	return list
}

func compareBuckets(a, b bucketCount) int { return int(a.bucket) - int(b.bucket) }

// add adds more to l, which stays sorted by bucket.
func (l *latencies) add(more latencies) {
	if len(*l) == 0 {
		*l = slices.Clone(more)
		return
	}
	for _, count := range more {
		i, found := slices.BinarySearchFunc(*l, count, compareBuckets)
		if found {
			(*l)[i].n += count.n
		} else {
			*l = slices.Insert(*l, i, count)
		}
	}
}

// addTo adds l to counts, which must not be nil.
func (l latencies) addTo(counts histogram.Counts) {
	for _, count := range l {
		counts[count.bucket] += count.n
	}
}
