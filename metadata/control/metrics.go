package control

import (
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/metric"
)

// reading holds the counts of data nodes and groups for one scrape of the leader's metrics.
type reading struct {
	registered, live, serving int
	groups, withPrimary       int // Number of groups that need a primary, and number of those whose primary is live and serving.
}

// Metrics returns this package's Prometheus collectors. They call controller at each scrape. Except for the count of
// failovers, only the leader reports values.
func Metrics(controller func() *Controller) []prometheus.Collector {
	of := metric.Of[reading]
	return []prometheus.Collector{clocks(controller), groups(controller), groupSizes(controller), shardedSizes(controller), groupPrimaries(controller), drainedGroups(controller), inSync(controller), failovers(controller), moves(controller), backups(controller), groupBackups(controller), metric.New(nil, func(emit func(reading, ...string)) {
		c := controller()
		if _, ok := c.leaderTerm(); !ok {
			return
		}
		var r reading
		state := c.node.State()
		for g := range state.Groups() {
			if !raftfsm.Vacant(g) && !state.IsGroupDrained(g.Id) {
				r.groups++
			}
		}
		for _, report := range c.localReports(&atollpb.ReportsRequest{}) {
			r.registered++
			if report.Live {
				r.live++
				if report.State == atollpb.NodeState_NODE_STATE_SERVING {
					r.serving++
					g := state.GroupOfNode(report.NodeId)
					r.withPrimary += int(metric.Bool(report.NodeId == g.GetPrimary() && !state.IsGroupDrained(g.Id)))
				}
			}
		}
		emit(r)
	},
		of("atoll_control_nodes", "Registered data nodes. Reported by the metadata leader.", func(r reading) float64 { return float64(r.registered) }),
		of("atoll_control_live_nodes", "Data nodes that reported in the last 3 s. Reported by the metadata leader.", func(r reading) float64 { return float64(r.live) }),
		of("atoll_control_serving_nodes", "Live data nodes that are serving and that accept or forward writes. Reported by the metadata leader.", func(r reading) float64 { return float64(r.serving) }),
		of("atoll_control_primary_serving", "1 while the primary of every group with nodes is live and serving, whether or not it is scraped. Evacuated groups don't count. Reported by the metadata leader.", func(r reading) float64 { return metric.Bool(r.groups > 0 && r.withPrimary == r.groups) }),
	)}
}

func clocks(controller func() *Controller) prometheus.Collector {
	return metric.New([]string{"node"}, func(emit func(time.Duration, ...string)) {
		c := controller()
		if _, ok := c.leaderTerm(); !ok {
			return
		}
		reports := c.localReports(&atollpb.ReportsRequest{})
		now := time.Now()
		for _, r := range reports {
			if t, ok := r.estimateNodeTime(); ok && r.Live {
				emit(t.Sub(now), r.NodeId)
			}
		}
	}, metric.Of("atoll_control_clock_offset_seconds", "How far a live data node's clock is ahead of the metadata leader's. Reported by the metadata leader.", time.Duration.Seconds))
}

func groups(controller func() *Controller) prometheus.Collector {
	return metric.New([]string{"group"}, func(emit func(*GroupState, ...string)) {
		c := controller()
		if _, ok := c.leaderTerm(); !ok {
			return
		}
		state := c.node.State()
		for g := range state.Groups() {
			if g.Record != nil && !state.IsGroupDrained(g.Id) {
				emit(c.localGroupState(g.Id), strconv.FormatUint(uint64(g.Id), 10))
			}
		}
	},
		metric.Of("atoll_group_stuck", "1 while the group has no responding primary and no other node can replace it. An evacuated group has no series. Reported by the metadata leader.", func(s *GroupState) float64 { return metric.Bool(s.Stuck != "") }),
		metric.Of("atoll_group_failover_seconds", "Time from detecting the need for the last failover to deciding it. 0 if there has been none under this metadata leader.", func(s *GroupState) float64 {
			return (time.Duration(s.GetLast().GetDecidedUs()) * time.Microsecond).Seconds()
		}),
		metric.Of("atoll_group_failover_lost_entries", "Log entries that only the former primary had at the last automatic or planned failover under this metadata leader. A lower bound if that primary died. None of these writes was guaranteed to survive.", func(s *GroupState) float64 { return float64(s.GetLast().GetLost()) }),
	)
}

// groupSize holds what placement knows about a group.
type groupSize struct {
	Room
	namespaces int
	draining   bool
}

func groupSizes(controller func() *Controller) prometheus.Collector {
	return metric.New([]string{"group"}, func(emit func(groupSize, ...string)) {
		c := controller()
		if _, ok := c.leaderTerm(); !ok {
			return
		}
		state, reports := c.node.State(), c.localReports(&atollpb.ReportsRequest{})
		for g := range state.Groups() {
			if !raftfsm.Vacant(g) {
				emit(groupSize{RoomOf(g, reports), state.OwnedNamespaceCount(g.Id), g.Draining}, strconv.FormatUint(uint64(g.Id), 10))
			}
		}
	},
		metric.Of("atoll_group_namespaces", "Namespaces that the group owns, wholly or in part. Reported by the metadata leader.", func(s groupSize) float64 { return float64(s.namespaces) }),
		metric.Of("atoll_group_free_bytes", "The least free disk space among the group's live members. Reported by the metadata leader.", func(s groupSize) float64 { return float64(s.FreeBytes) }),
		metric.Of("atoll_group_draining", "1 while the group takes no new namespaces, because it is being evacuated or is evacuated. Reported by the metadata leader.", func(s groupSize) float64 { return metric.Bool(s.draining) }),
	)
}

// shardedSizes reports the sizes of sharded namespaces, of which each data node has only a part.
func shardedSizes(controller func() *Controller) prometheus.Collector {
	type size struct{ keys, bytes float64 }
	return metric.New([]string{"namespace"}, func(emit func(size, ...string)) {
		for n, total := range controller().shardedTotals {
			if total != nil {
				emit(size{float64(total.Keys), float64(total.Bytes)}, n.Name)
			} else {
				emit(size{math.NaN(), math.NaN()}, n.Name)
			}
		}
	},
		metric.Of("atoll_control_sharded_keys", "Keys in all shards of a sharded namespace, or NaN while a shard is not reported. Reported by the metadata leader.", func(s size) float64 { return s.keys }),
		metric.Of("atoll_control_sharded_bytes", "Size of all shards of a sharded namespace, or NaN while a shard is not reported. Reported by the metadata leader.", func(s size) float64 { return s.bytes }),
	)
}

// groupPrimaries leaves out a drained group that was stopped, so that no alert fires for it.
func groupPrimaries(controller func() *Controller) prometheus.Collector {
	return metric.New([]string{"group"}, func(emit func(bool, ...string)) {
		c := controller()
		if _, ok := c.leaderTerm(); !ok {
			return
		}
		state, reports := c.node.State(), c.localReports(&atollpb.ReportsRequest{})
		for g := range state.Groups() {
			if serving := RoomOf(g, reports).Serving; serving || !raftfsm.Vacant(g) && !state.IsGroupDrained(g.Id) {
				emit(serving, strconv.FormatUint(uint64(g.Id), 10))
			}
		}
	}, metric.Of("atoll_group_primary_serving", "1 while the group's primary is live and serving. A group without nodes has no series, nor has an evacuated group that was stopped. Reported by the metadata leader.", metric.Bool))
}

func drainedGroups(controller func() *Controller) prometheus.Collector {
	return metric.New([]string{"group"}, func(emit func(bool, ...string)) {
		c := controller()
		if _, ok := c.leaderTerm(); !ok {
			return
		}
		state := c.node.State()
		for g := range state.Groups() {
			emit(state.IsGroupDrained(g.Id), strconv.FormatUint(uint64(g.Id), 10))
		}
	}, metric.Of("atoll_group_drained", "1 while the group is evacuated: it takes no new namespaces and owns no active one, so that its nodes may be stopped. Reported by the metadata leader.", metric.Bool))
}

// inSyncReading holds the number of live members in a group's in-sync set, and the minimum that replicated writes need.
type inSyncReading struct{ live, needed int }

func inSync(controller func() *Controller) prometheus.Collector {
	return metric.New([]string{"group"}, func(emit func(inSyncReading, ...string)) {
		c := controller()
		if _, ok := c.leaderTerm(); !ok {
			return
		}
		reports := c.localReports(&atollpb.ReportsRequest{})
		for g := range c.node.State().Groups() {
			if g.Record == nil {
				continue
			}
			r := inSyncReading{needed: int(g.Record.MinInsync)}
			for _, report := range reports {
				if report.Live && slices.Contains(g.InSync, report.NodeId) {
					r.live++
				}
			}
			emit(r, strconv.FormatUint(uint64(g.Id), 10))
		}
	},
		metric.Of("atoll_group_in_sync_members", "Members of the in-sync set that reported in the last 3 s. Reported by the metadata leader.", func(r inSyncReading) float64 { return float64(r.live) }),
		metric.Of("atoll_group_min_insync", "Minimum number of in-sync members that a replicated or durable write requires. Reported by the metadata leader.", func(r inSyncReading) float64 { return float64(r.needed) }),
	)
}

func failovers(controller func() *Controller) prometheus.Collector {
	return metric.New([]string{"cause"}, func(emit func(float64, ...string)) {
		c := controller()
		for _, cause := range []Cause{Gone, Silent, Restarted, Refused, Stalled, Isolated, Planned} {
			emit(c.failoverCounts.get(cause), string(cause))
		}
	}, metric.Of("atoll_group_failovers_total", "Primary changes that this process made as the metadata leader, by cause: gone, silent, restarted, refused (completing a failover that was started earlier), stalled, isolated or planned.", func(n float64) float64 { return n }))
}
