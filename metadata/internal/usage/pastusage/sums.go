package pastusage

import (
	"time"

	"github.com/atolldb/atoll/internal/base/histogram"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// buckets is a histogram.Counts as an array, to which a report's latencies can be added without hashing.
type buckets [histogram.Buckets]uint32

func (b *buckets) add(more histogram.Counts) {
	for bucket, n := range more {
		i := min(bucket, histogram.Buckets-1)
		b[i] = add(b[i], n)
	}
}

func (b *buckets) counts() histogram.Counts {
	counts := histogram.Counts{}
	for bucket, n := range b {
		if n > 0 {
			counts[uint32(bucket)] = uint64(n)
		}
	}
	return counts
}

func (b *buckets) summarize(totalNs uint64) (meanNs, p99Ns uint64) {
	counts := b.counts()
	return uint64(counts.Mean(time.Duration(totalNs))), uint64(counts.P99())
}

func newPoint() *atollpb.UsagePoint {
	return &atollpb.UsagePoint{Activity: &atollpb.NamespaceActivity{}}
}

// addActivity adds all counts but the latencies.
func addActivity(sum, more *atollpb.NamespaceActivity) {
	sum.Commands += more.GetCommands()
	sum.ExecutionNs += more.GetExecutionNs()
	sum.Hits += more.GetHits()
	sum.Misses += more.GetMisses()
	sum.Limited += more.GetLimited()
	sum.DiskReadBytes += more.GetDiskReadBytes()
	sum.LoggedBytes += more.GetLoggedBytes()
	sum.EvictedKeys += more.GetEvictedKeys()
}

// extend adds a later interval of the same subject to a point. Percentiles can't be added, so the higher one remains.
func extend(p, later *atollpb.UsagePoint) {
	before, added := float64(p.Activity.Commands), float64(later.Activity.GetCommands())
	if before == 0 {
		p.LatencyMeanNs = later.LatencyMeanNs
	} else {
		p.LatencyMeanNs = uint64((before*float64(p.LatencyMeanNs) + added*float64(later.LatencyMeanNs)) / (before + added))
	}
	addActivity(p.Activity, later.Activity)
	p.CoveredMs = add(p.CoveredMs, uint64(later.CoveredMs))
	p.ProcessorMs += later.ProcessorMs
	p.LatencyP99Ns = max(p.LatencyP99Ns, later.LatencyP99Ns)
	p.MemoryBytes = max(p.MemoryBytes, later.MemoryBytes)
	p.DiskBytes = max(p.DiskBytes, later.DiskBytes)
	p.NodesDown = max(p.NodesDown, later.NodesDown)
	p.Keys, p.Bytes = later.Keys, later.Bytes
	p.SizeUnknown = later.SizeUnknown
}
