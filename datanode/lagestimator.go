package datanode

import (
	"sort"
	"time"

	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// samplesMax bounds the number of samples that a lagEstimator keeps.
const samplesMax = 1024

// logSample records where the log ended at one time.
type logSample struct {
	at     time.Time
	last   uint64
	offset uint64 // In bytes.
}

// lagEstimator samples the growth of the log, to convert a replica's lag in entries to bytes and time. Older samples
// are thinned out, so the estimate gets coarser as the lag grows.
type lagEstimator struct{ samples []logSample }

// record adds a sample if the end of the log has moved. If the log was truncated, it drops the earlier samples.
func (e *lagEstimator) record(now time.Time, log replog.State) {
	if n := len(e.samples); n > 0 {
		if end := e.samples[n-1]; end.last == log.Last {
			return
		} else if end.last > log.Last {
			e.samples = nil
		}
	}
	if len(e.samples) == samplesMax {
		kept := e.samples[:0]
		for i := 0; i < samplesMax; i += 2 {
			kept = append(kept, e.samples[i])
		}
		e.samples = kept
	}
	e.samples = append(e.samples, logSample{now, log.Last, log.EndOffset})
}

// estimateLag estimates the lag of a replica that has written the log up to the given index. bytes is an upper bound, and
// age is a lower bound.
func (e *lagEstimator) estimateLag(now time.Time, written uint64) (bytes uint64, age time.Duration) {
	i := sort.Search(len(e.samples), func(i int) bool { return e.samples[i].last > written })
	if i == len(e.samples) {
		return 0, 0
	}
	return e.samples[len(e.samples)-1].offset - e.samples[max(i-1, 0)].offset, now.Sub(e.samples[i].at)
}

// followerLags returns the lag of each of a primary's replicas.
func (e *lagEstimator) followerLags(now time.Time, list []replication.FollowerStatus) []*atollpb.FollowerReport {
	if len(e.samples) == 0 {
		return nil
	}
	var all []*atollpb.FollowerReport
	last := e.samples[len(e.samples)-1].last
	for _, f := range list {
		bytes, age := e.estimateLag(now, f.Written)
		all = append(all, &atollpb.FollowerReport{NodeId: f.NodeID, Entries: last - min(last, f.Written), Bytes: bytes, Ms: age.Milliseconds()})
	}
	return all
}
