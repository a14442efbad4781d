package pastusage

import (
	"cmp"
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// nodeStep is the sum of a node's reports during one step.
type nodeStep struct {
	point     *atollpb.UsagePoint
	latencies buckets
}

// AddReport adds a report to its node's usage, and records its coverage. down is the number of data nodes that have stopped reporting.
func (h *Store) AddReport(now time.Time, r *atollpb.NodeReport, down int) {
	h.RecordCoverage(now, r.NodeId, r.ActivityMs)
	if h.pending[h.step] == nil {
		h.pending[h.step] = map[string]*nodeStep{}
	}
	node := h.pending[h.step][r.NodeId]
	if node == nil {
		node = &nodeStep{point: newPoint()}
		h.pending[h.step][r.NodeId] = node
	}
	p := node.point
	for _, use := range r.NamespaceUses {
		addActivity(p.Activity, use.Activity)
		node.latencies.add(use.Activity.GetLatencies())
	}
	p.CoveredMs = add(p.CoveredMs, uint64(r.ActivityMs))
	p.Keys, p.Bytes = r.Keys, r.Bytes
	p.ProcessorMs += uint64(r.Load.GetProcessorMsPerSecond()) * uint64(r.ActivityMs) / 1000
	p.MemoryBytes = max(p.MemoryBytes, r.Load.GetMemoryBytes())
	p.NodesDown = max(p.NodesDown, uint32(down))
	if d := r.Disk; d != nil {
		p.DiskBytes = max(p.DiskBytes, d.DataBytes+d.LogBytes+d.LostWritesBytes+d.SavesBytes+d.OtherBytes)
	}
}

// PendingSteps returns the starts of the steps that have reports, have ended by the given time and have not been taken, oldest first.
func (h *Store) PendingSteps(endedBy time.Time) (starts []time.Time) {
	for step := range h.pending {
		if step < stepOf(endedBy) {
			starts = append(starts, time.UnixMilli(int64(step)*Step.Milliseconds()))
		}
	}
	slices.SortFunc(starts, time.Time.Compare)
	return starts
}

// TakeStep removes a pending step, and returns the points of its nodes and of the cluster.
func (h *Store) TakeStep(start time.Time, groups []*atollpb.Group) map[Subject]*atollpb.UsagePoint {
	nodes := h.pending[stepOf(start)]
	delete(h.pending, stepOf(start))
	cluster := newPoint()
	points := map[Subject]*atollpb.UsagePoint{{}: cluster}
	var latencies buckets
	for id, node := range nodes {
		p := node.point
		p.LatencyMeanNs, p.LatencyP99Ns = node.latencies.summarize(p.Activity.ExecutionNs)
		points[Subject{Node: id}] = p
		addActivity(cluster.Activity, p.Activity)
		latencies.add(node.latencies.counts())
		cluster.CoveredMs = max(cluster.CoveredMs, p.CoveredMs)
		cluster.ProcessorMs += p.ProcessorMs
		cluster.MemoryBytes += p.MemoryBytes
		cluster.DiskBytes += p.DiskBytes
		cluster.NodesDown = max(cluster.NodesDown, p.NodesDown)
		p.NodesDown = 0
	}
	cluster.LatencyMeanNs, cluster.LatencyP99Ns = latencies.summarize(cluster.Activity.ExecutionNs)
	for _, group := range groups {
		member := nodes[group.Primary]
		for _, replica := range group.InSync {
			member = cmp.Or(member, nodes[replica])
		}
		if member != nil {
			cluster.Keys += member.point.Keys
			cluster.Bytes += member.point.Bytes
		} else if group.Primary != "" {
			cluster.SizeUnknown = true
		}
	}
	return points
}

// Busiest returns the ids of the TrackedMax namespaces that had the most execution time in a step.
func (h *Store) Busiest(start time.Time) (ids []uint64) {
	type load struct {
		id       uint64
		nanos    float32
		commands uint32
	}
	step := stepOf(start)
	var loads []load
	for e := h.byActivity.Back(); e != nil; e = e.Prev() {
		s := e.Value.(*series)
		if s.last().step < step {
			break
		}
		if p := s.points[s.indexAt(step)]; p.step == step {
			loads = append(loads, load{s.id, p.nanos, p.commands})
		}
	}
	slices.SortFunc(loads, func(a, b load) int {
		return cmp.Or(cmp.Compare(b.nanos, a.nanos), cmp.Compare(b.commands, a.commands), cmp.Compare(a.id, b.id))
	})
	for _, l := range loads[:min(len(loads), TrackedMax)] {
		ids = append(ids, l.id)
	}
	return ids
}
