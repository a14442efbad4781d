package usagereport

import (
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/internal/base/histogram"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// activityCounts holds the counters from which the metadata leader builds a namespace's past usage.
type activityCounts struct {
	commands, hits, misses, limited, evicted uint64
	work
}

func (a activityCounts) minus(b activityCounts) activityCounts {
	return activityCounts{
		commands: a.commands - b.commands, hits: a.hits - b.hits, misses: a.misses - b.misses,
		limited: a.limited - b.limited, evicted: a.evicted - b.evicted, work: a.work.minus(b.work),
	}
}

// activity counts commands by the duration histograms, because those have a forwarded command on only one node.
func (n *Namespace) activity() activityCounts {
	c := n.Counters
	return activityCounts{
		commands: c.Calls(), hits: c.Load(stats.Hits), misses: c.Load(stats.Misses),
		limited: c.Load(stats.Limited), evicted: c.Load(stats.EvictedKeys), work: n.reported.measured,
	}
}

// unreported is the activity of a namespace that has not been in any report.
type unreported struct {
	activityCounts
	latencies latencies
}

// takeUnreported removes the unreported activity from the namespace.
func (n *Namespace) takeUnreported() unreported {
	counts := n.activity()
	taken := unreported{counts.minus(n.reported.activity), n.reported.latencies}
	n.reported.activity = counts
	n.reported.latencies = nil
	return taken
}

// restoreUnreported undoes takeUnreported.
func (n *Namespace) restoreUnreported(taken *unreported) {
	n.reported.activity = n.reported.activity.minus(taken.activityCounts)
	n.reported.latencies.add(taken.latencies)
}

// message returns the activity as it goes into a report, or nil if there is none.
func (u *unreported) message() *atollpb.NamespaceActivity {
	if u.activityCounts == (activityCounts{}) && len(u.latencies) == 0 {
		return nil
	}
	message := &atollpb.NamespaceActivity{
		Commands: u.commands, ExecutionNs: u.nanos, Hits: u.hits, Misses: u.misses, Limited: u.limited,
		DiskReadBytes: u.diskRead, LoggedBytes: u.logged, EvictedKeys: u.evicted,
	}
	if len(u.latencies) > 0 {
		message.Latencies = make(histogram.Counts, len(u.latencies))
		u.latencies.addTo(message.Latencies)
	}
	return message
}
