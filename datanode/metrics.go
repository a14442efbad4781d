package datanode

import (
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/relay"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/metric"
	"github.com/prometheus/client_golang/prometheus"
)

// Metrics returns the node's Prometheus collectors. The argument limits how many namespaces get their own label. The
// collectors read their values at scrape time, which may be any time between Open and Close.
func (n *Node) Metrics(namespaces int) []prometheus.Collector {
	return slices.Concat(
		[]prometheus.Collector{n.stateMetrics(), n.storeMetrics(), n.stageMetrics(), n.importMetrics(), n.restoreMetrics()},
		n.diskMetrics(),
		relay.Metrics(func() *relay.Relay { return n.relay }),
		replication.Metrics(func() *replication.Member { return n.member }),
		tenant.Metrics(func() *tenant.Views { return n.views }),
		command.Metrics(func() command.MetricsSource {
			return command.MetricsSource{Executor: n.executor, View: n.views.Current(), Store: n.member.Store()}
		}, namespaces),
	)
}

// stateMetrics exports one series per node state, which is 1 for the current state.
func (n *Node) stateMetrics() prometheus.Collector {
	return metric.New([]string{"state"}, func(emit func(bool, ...string)) {
		now := n.Facts().State
		for _, state := range []string{"loading", "syncing", "serving", "read-only"} {
			emit(state == now, state)
		}
	}, metric.Of("atoll_node_state", "1 for the node's current state, as shown by atoll node list, and 0 for the other states.", metric.Bool))
}

func (n *Node) importMetrics() prometheus.Collector {
	return metric.New(nil, func(emit func(float64, ...string)) {
		if s := n.member.Store(); s != nil {
			emit(float64(len(n.lockingImports(s))))
		}
	}, metric.Of("atoll_namespaces_importing", "Namespaces that refuse writes until their import ends. atoll status lists them.", func(n float64) float64 { return n }))
}

func (n *Node) restoreMetrics() prometheus.Collector {
	return metric.New(nil, func(emit func(time.Time, ...string)) { emit(n.member.RestoreWindow()) },
		metric.Of("atoll_restore_window_start_timestamp_seconds",
			"Unix time of the earliest point that the node's scheduled saves can restore. 0 if there is none.", func(t time.Time) float64 {
				if t.IsZero() {
					return 0
				}
				return float64(t.UnixMilli()) / 1000
			}))
}

// stageMetrics exports one series for each stage of a write that is serial for all tenants.
func (n *Node) stageMetrics() prometheus.Collector {
	return metric.New([]string{"stage"}, func(emit func(time.Duration, ...string)) {
		s := n.member.Store()
		if s == nil {
			return
		}
		if stats, ok := s.ReadStats(); ok {
			emit(stats.CommitTime, "commit")
			emit(stats.ApplyTime, "apply")
			emit(stats.FlushTime, "flush")
		}
	}, metric.Of("atoll_store_busy_seconds_total", "Elapsed time in the stages of a write that are serial for all tenants: commit on a primary, "+
		"apply on a replica, and flush. The rate is the stage's busy share, and near 1 more cores don't help. Waits for another stage, for "+
		"compactions, replicas, readers and fsyncs of the log don't count.", time.Duration.Seconds))
}

func (n *Node) storeMetrics() prometheus.Collector {
	of := metric.Of[store.Stats]
	return metric.New(nil, func(emit func(store.Stats, ...string)) {
		if s := n.member.Store(); s != nil {
			if r, ok := s.ReadStats(); ok {
				emit(r)
			}
		}
	},
		of("atoll_store_keys", "Keys in the store, including deleted namespaces and the copies of moves and splits.", func(r store.Stats) float64 { return float64(r.Total.Keys) }),
		of("atoll_store_expiring_keys", "Keys with an expiry.", func(r store.Stats) float64 { return float64(r.Total.Expires) }),
		of("atoll_store_bytes", "Bytes of those keys that atoll_store_keys counts and of their values, before compression.", func(r store.Stats) float64 { return float64(r.Total.Bytes) }),
		of("atoll_store_aside_bytes", "Bytes of keys and values that are invisible to clients: flushed databases that can still be recovered, and restores in progress.", func(r store.Stats) float64 { return float64(r.AsideBytes) }),
		of("atoll_store_damaged", "1 once corrupt data has been found. The node then refuses writes.", func(r store.Stats) float64 { return metric.Bool(r.Damaged) }),
		of("atoll_store_lost", "1 while the data directory is not the one that the node opened, because it was removed or replaced. The node then refuses writes.", func(r store.Stats) float64 { return metric.Bool(r.Lost) }),
		of("atoll_store_write_delay_seconds_total", "Time that heavy writers were delayed because flushes or compactions were behind, or the disk was nearly full.", func(r store.Stats) float64 { return r.PacedTime.Seconds() }),
		of("atoll_store_disk_full", "1 while writes are refused for lack of disk space. Writes that free space are still accepted.", func(r store.Stats) float64 { return metric.Bool(r.DiskFull) }),
		of("atoll_rowcache_hits_total", "Row reads served from the row cache.", func(r store.Stats) float64 { return float64(r.RowHits) }),
		of("atoll_rowcache_misses_total", "Row reads that missed the row cache.", func(r store.Stats) float64 { return float64(r.RowMisses) }),
		of("atoll_rowcache_bytes", "Memory used by the row cache.", func(r store.Stats) float64 { return float64(r.RowBytes) }),
		of("atoll_writebuffer_bytes", "Memory used by write buffers, which hold the rows not yet flushed to Pebble.", func(r store.Stats) float64 { return float64(r.WriteBufferBytes) }),
		of("atoll_writebuffers", "Number of write buffers: the active one and those being flushed to Pebble.", func(r store.Stats) float64 { return float64(r.WriteBuffers) }),
		of("atoll_pebble_block_cache_bytes", "Memory used by the block cache.", func(r store.Stats) float64 { return float64(r.BlockCache.Size) }),
		of("atoll_pebble_block_cache_hits_total", "Block reads served from the block cache.", func(r store.Stats) float64 { return float64(r.BlockCache.Hits) }),
		of("atoll_pebble_block_cache_misses_total", "Block reads that missed the block cache.", func(r store.Stats) float64 { return float64(r.BlockCache.Misses) }),
		of("atoll_pebble_disk_reads_total", "Block reads that waited for the disk, except those of compactions and long scans.", func(r store.Stats) float64 { return float64(r.DiskReads) }),
		of("atoll_pebble_compactions_total", "Compactions that have finished.", func(r store.Stats) float64 { return float64(r.Compact.Count) }),
		of("atoll_pebble_compactions_failed_total", "Compactions that failed.", func(r store.Stats) float64 { return float64(r.Compact.FailedCount) }),
		of("atoll_pebble_compactions", "Compactions in progress.", func(r store.Stats) float64 { return float64(r.Compact.NumInProgress) }),
		of("atoll_pebble_compaction_seconds_total", "Total time spent in compactions.", func(r store.Stats) float64 { return r.Compact.Duration.Seconds() }),
		of("atoll_pebble_compaction_debt_bytes", "Pebble's estimate of the bytes that still need to be compacted.", func(r store.Stats) float64 { return float64(r.Compact.EstimatedDebt) }),
		of("atoll_pebble_flushes_total", "Write buffers flushed to sstables.", func(r store.Stats) float64 { return float64(r.Ingest.Count) }),
		of("atoll_pebble_l0_sublevels", "Number of L0 sublevels. Writes stall when there are too many.", func(r store.Stats) float64 { return float64(r.Levels[0].Sublevels) }),
		of("atoll_pebble_l0_tables", "Number of sstables in L0.", func(r store.Stats) float64 { return float64(r.Levels[0].TablesCount) }),
		of("atoll_pebble_read_amplification", "Number of levels and L0 sublevels that a read may have to search.", func(r store.Stats) float64 { return float64(r.ReadAmp()) }),
		of("atoll_pebble_memtables", "Number of Pebble memtables. They stay empty because write buffers replace them.", func(r store.Stats) float64 { return float64(r.MemTable.Count) }),
		of("atoll_pebble_memtable_bytes", "Memory used by Pebble's memtables, which stay empty.", func(r store.Stats) float64 { return float64(r.MemTable.Size) }),
		of("atoll_pebble_disk_bytes", "Size of the store's files, excluding the log.", func(r store.Stats) float64 { return float64(r.DiskSpaceUsage()) }),
	)
}
