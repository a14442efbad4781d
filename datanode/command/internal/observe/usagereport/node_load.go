package usagereport

import (
	"cmp"
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// busiestMax is the number of namespaces that a node's load lists.
	busiestMax = 10
	// neighbourSpan is how long after its last command a tenant still counts as a neighbour that another may disturb.
	neighbourSpan = 5 * time.Minute
)

// Process is what the node's process has used.
type Process struct {
	ProcessorTime time.Duration // Since its start.
	Processors    int
	MemoryBytes   uint64
}

type processSample struct {
	at   time.Time
	used time.Duration
}

// tenantActivity is when a tenant last ran a command.
type tenantActivity struct {
	id uint64
	at time.Time
}

// nodeLoad follows the load of the node as a whole.
type nodeLoad struct {
	last     *atollpb.NodeLoad
	samples  []processSample   // Those of the last loadSpan, oldest first.
	active   [2]tenantActivity // The last two tenants that ran commands, the latest first.
	dominant uint64            // The namespace that takes most of the node, or 0.
	since    time.Time         // When it began to.
}

// update computes the node's load. uses are those of all namespaces that have any load, and are reordered. isTenant reports
// whether a namespace is used for more than administration.
func (l *nodeLoad) update(now time.Time, p Process, uses []*atollpb.NamespaceUse, isTenant func(*atollpb.NamespaceUse) bool) {
	l.samples = append(l.samples, processSample{now, p.ProcessorTime})
	for len(l.samples) > 2 && now.Sub(l.samples[1].at) >= loadSpan {
		l.samples = slices.Delete(l.samples, 0, 1)
	}
	processNs := perSecond(atLeast0(int64(p.ProcessorTime-l.samples[0].used)), now.Sub(l.samples[0].at))
	slices.SortFunc(uses, func(a, b *atollpb.NamespaceUse) int {
		return cmp.Or(cmp.Compare(b.ExecutionNsPerSecond, a.ExecutionNsPerSecond), cmp.Compare(a.NamespaceId, b.NamespaceId))
	})
	l.last = &atollpb.NodeLoad{
		ProcessorMsPerSecond: uint32(processNs / 1e6), Processors: uint32(p.Processors), MemoryBytes: p.MemoryBytes,
		Busiest: slices.Clone(uses[:min(len(uses), busiestMax)]),
	}
	var allNs uint64
	for _, use := range uses {
		if allNs += use.ExecutionNsPerSecond; use.CommandsPerSecond > 0 && isTenant(use) {
			if l.active[0].id != use.NamespaceId {
				l.active[1] = l.active[0]
			}
			l.active[0] = tenantActivity{use.NamespaceId, now}
		}
	}
	if len(uses) == 0 || !l.hasNeighbour(uses[0].NamespaceId, now) ||
		!dominates(uses[0].ExecutionNsPerSecond, allNs, processNs, p.Processors, uses[0].NamespaceId == l.dominant) {
		l.dominant = 0
		return
	}
	if l.dominant != uses[0].NamespaceId {
		l.dominant, l.since = uses[0].NamespaceId, now
	}
	l.last.DominantMs = uint64(now.Sub(l.since).Milliseconds())
}

// hasNeighbour reports whether a tenant other than the namespace id has run a command within neighbourSpan.
func (l *nodeLoad) hasNeighbour(id uint64, now time.Time) bool {
	return slices.ContainsFunc(l.active[:], func(a tenantActivity) bool { return a.id != id && now.Sub(a.at) <= neighbourSpan })
}

// dominates reports whether a namespace takes most of a busy node. It compares the namespace's execution time with that of all
// namespaces, and with the process's processor time, which may be mostly compactions or a full sync. All are nanoseconds per second.
// The thresholds are a quarter lower if it already did, so that the answer doesn't alternate.
func dominates(ownNs, allNs, processNs uint64, processors int, already bool) bool {
	reaches := func(part, whole uint64, share float64) bool {
		if already {
			share *= 0.75
		}
		return float64(part) >= share*float64(whole)
	}
	return reaches(processNs, uint64(processors)*uint64(time.Second), 1.0/3) && reaches(ownNs, allNs, 2.0/3) && reaches(ownNs, processNs, 1.0/5)
}
