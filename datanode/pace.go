package datanode

import (
	"sort"
	"time"

	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// samplesMax bounds the number of samples that a lagEstimator keeps.
const marksMax = 1024

// logSample records where the log ended at one time.
type mark struct {
	at     time.Time
	last   uint64
	offset uint64 // In bytes.
}

// lagEstimator samples the growth of the log, to convert a replica's lag in entries to bytes and time. Older samples
// are thinned out, so the estimate gets coarser as the lag grows.
type pace struct{ marks []mark }

// record adds a sample if the end of the log has moved. If the log was truncated, it drops the earlier samples.
func (p *pace) note(now time.Time, log replog.State) {
	if n := len(p.marks); n > 0 {
		if end := p.marks[n-1]; end.last == log.Last {
			return
		} else if end.last > log.Last {
			p.marks = nil
		}
	}
	if len(p.marks) == marksMax {
		kept := p.marks[:0]
		for i := 0; i < marksMax; i += 2 {
			kept = append(kept, p.marks[i])
		}
		p.marks = kept
	}
	p.marks = append(p.marks, mark{now, log.Last, log.EndOffset})
}

// behind estimates the lag of a replica that has written the log up to the given index. bytes is an upper bound, and
// age is a lower bound.
func (p *pace) behind(now time.Time, written uint64) (bytes uint64, age time.Duration) {
	i := sort.Search(len(p.marks), func(i int) bool { return p.marks[i].last > written })
	if i == len(p.marks) {
		return 0, 0
	}
	return p.marks[len(p.marks)-1].offset - p.marks[max(i-1, 0)].offset, now.Sub(p.marks[i].at)
}

// followers returns the lag of each of a primary's replicas.
func (p *pace) followers(now time.Time, list []replication.FollowerStatus) []*atollpb.FollowerReport {
	if len(p.marks) == 0 {
		return nil
	}
	var all []*atollpb.FollowerReport
	last := p.marks[len(p.marks)-1].last
	for _, f := range list {
		bytes, age := p.behind(now, f.Written)
		all = append(all, &atollpb.FollowerReport{NodeId: f.NodeID, Entries: last - min(last, f.Written), Bytes: bytes, Ms: age.Milliseconds()})
	}
	return all
}
