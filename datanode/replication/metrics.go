package replication

import (
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/metric"
	"github.com/prometheus/client_golang/prometheus"
)

// syncCounts counts the full syncs that this node has received since the process started.
type syncCounts struct {
	started, ended, failed atomic.Uint64
}

// metricSample is the member's state at one scrape.
type metricSample struct {
	m         *Member
	status    Status
	log       replog.State
	applied   store.Applied
	primary   bool
	compared  uint64
	differing int
	now       time.Time
}

// secondsSinceHeard returns the seconds since the last message from the primary. It is 0 on the primary itself.
func (r *metricSample) secondsSinceHeard() float64 {
	if r.primary || r.status.Heard.IsZero() {
		return 0
	}
	return r.now.Sub(r.status.Heard).Seconds()
}

// followerSample is one follower's state at a scrape, with the last index of the primary's log.
type followerSample struct {
	FollowerStatus
	last uint64
	now  time.Time
}

// entriesBehind returns the number of entries in the primary's log after index.
func (l followerSample) entriesBehind(index uint64) float64 {
	return float64(l.last - min(l.last, index))
}

// saveMetrics returns the collector of the newest save's age. The metric is absent if there is no save.
func saveMetrics(member func() *Member) prometheus.Collector {
	of := metric.Of[time.Duration]
	return metric.New(nil, func(emit func(time.Duration, ...string)) {
		if m := member(); !m.SaveStatus().Last.IsZero() {
			emit(m.cfg.Now().Sub(m.SaveStatus().Last))
		}
	}, of("atoll_save_age_seconds", "Time since the node's newest save was made. Absent if there is no save.", time.Duration.Seconds))
}

// Metrics returns the replication and log collectors. They call member at each scrape.
func Metrics(member func() *Member) []prometheus.Collector {
	of := metric.Of[*metricSample]
	rows := []metric.Row[*metricSample]{
		of("atoll_replication_primary", "1 if this node is the group's primary.", func(r *metricSample) float64 { return metric.Bool(r.primary) }),
		of("atoll_replication_group", "Id of this node's group.", func(*metricSample) float64 { return float64(member().GroupID()) }),
		of("atoll_replication_epoch", "Epoch of the last written entry.", func(r *metricSample) float64 { return float64(r.log.LastEpoch) }),
		of("atoll_replication_written_index", "Index of the last entry in the log.", func(r *metricSample) float64 { return float64(r.log.Last) }),
		of("atoll_replication_synced_index", "Index of the last fsynced log entry.", func(r *metricSample) float64 { return float64(r.log.SyncedIndex) }),
		of("atoll_replication_commit_index", "Commit index as known to this node: the last log entry that a replica may apply.", func(r *metricSample) float64 { return float64(r.log.Committed) }),
		of("atoll_replication_applied_index", "Index of the last log entry that is visible to reads.", func(r *metricSample) float64 { return float64(r.applied.Index) }),
		of("atoll_replication_source_up", "1 if this node is a replica that is following the primary.", func(r *metricSample) float64 { return metric.Bool(r.status.SourceUp) }),
		of("atoll_replication_source_silence_seconds", "Time since this replica last heard from the primary. 0 on the primary.", (*metricSample).secondsSinceHeard),
		of("atoll_replication_syncing", "1 while this node is receiving a full sync.", func(r *metricSample) float64 { return metric.Bool(r.status.Syncing) }),
		of("atoll_replication_full_syncs_started_total", "Full syncs that this node has started as the receiver.", func(r *metricSample) float64 { return float64(r.m.fullSyncs.started.Load()) }),
		of("atoll_replication_full_syncs_ended_total", "Full syncs that this node has completed as the receiver.", func(r *metricSample) float64 { return float64(r.m.fullSyncs.ended.Load()) }),
		of("atoll_replication_full_syncs_failed_total", "Full sync transfers that were interrupted. The next transfer resumes where the last one stopped.", func(r *metricSample) float64 { return float64(r.m.fullSyncs.failed.Load()) }),
		of("atoll_replication_diverged_saves", "Saves of data that only this node had before the primary's data replaced it. They remain until an operator removes them.", func(r *metricSample) float64 { return float64(r.m.DivergedSaves()) }),
		of("atoll_replication_lost_keys", "Keys whose writes the cluster lost, which this node has preserved and which have not been written back.", func(r *metricSample) float64 { return float64(r.m.LostKeys()) }),
		of("atoll_replication_compared_ranges_total", "Row ranges that this replica has compared with the primary.", func(r *metricSample) float64 { return float64(r.compared) }),
		of("atoll_replication_differing_ranges", "Row ranges that differed from the primary in the current or previous round of comparisons.", func(r *metricSample) float64 { return float64(r.differing) }),
		of("atoll_log_first_index", "Index of the oldest retained log entry.", func(r *metricSample) float64 { return float64(r.log.First) }),
		of("atoll_log_last_index", "Index of the newest log entry.", func(r *metricSample) float64 { return float64(r.log.Last) }),
		of("atoll_log_written_bytes", "Byte offset of the end of the log, counted over its whole history.", func(r *metricSample) float64 { return float64(r.log.EndOffset) }),
		of("atoll_log_unsynced_bytes", "Bytes written to the log but not yet fsynced.", func(r *metricSample) float64 {
			return float64(r.log.EndOffset - min(r.log.EndOffset, r.log.SyncedOffset))
		}),
		of("atoll_log_fsyncs_total", "Fsyncs of the log.", func(r *metricSample) float64 { return float64(r.log.Syncs) }),
		of("atoll_log_fsync_seconds_total", "Total time spent in fsyncs of the log.", func(r *metricSample) float64 { return r.log.SyncTime.Seconds() }),
	}
	followers := []metric.Row[followerSample]{
		metric.Of("atoll_replication_sink_lag_entries", "Entries in this node's log that the replica has not applied yet.", func(l followerSample) float64 { return l.entriesBehind(l.Applied) }),
		metric.Of("atoll_replication_sink_unwritten_entries", "Entries of this node's log that the replica has not written yet.", func(l followerSample) float64 { return l.entriesBehind(l.Written) }),
		metric.Of("atoll_replication_sink_silence_seconds", "Time since the last message from the replica. A replica responds at least four times a second.", func(l followerSample) float64 { return l.now.Sub(l.Heard).Seconds() }),
	}
	return []prometheus.Collector{
		saveMetrics(member),
		standbyMetrics(member),
		metric.New(nil, func(emit func(*metricSample, ...string)) {
			m := member()
			s := m.Store()
			if s == nil {
				return
			}
			r := &metricSample{m: m, status: m.Status(), log: s.Log().State(), applied: s.Applied(), primary: s.Role() == store.Primary, now: m.cfg.Now()}
			r.compared, r.differing = m.differences.counts()
			emit(r)
		}, rows...),
		metric.New([]string{"node"}, func(emit func(followerSample, ...string)) {
			m := member()
			s := m.Store()
			if s == nil {
				return
			}
			newest := map[string]FollowerStatus{} // A node that reconnects has two streams for a moment.
			for _, k := range m.Followers() {
				if old, ok := newest[k.NodeID]; !ok || old.Heard.Before(k.Heard) {
					newest[k.NodeID] = k
				}
			}
			last := s.Log().State().Last
			for id, k := range newest {
				emit(followerSample{k, last, m.cfg.Now()}, id)
			}
		}, followers...),
	}
}
