package datanode

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/storage/machinefs"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/cluster/retention"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/metric"
	"github.com/cockroachdb/pebble/v2"
	"github.com/prometheus/client_golang/prometheus"
)

// storeCaches are Pebble's caches. All stores that are opened with storeOptions share them.
type storeCaches struct {
	blocks *pebble.Cache
	tables *pebble.FileCache
}

func (n *Node) openCaches() {
	shards := min(runtime.GOMAXPROCS(0), 1+n.files.Tables/64)
	n.caches.blocks = pebble.NewCache(n.cfg.BlockCacheBytes)
	n.caches.tables = pebble.NewFileCache(shards, n.files.Tables)
}

func (c *storeCaches) close() {
	c.blocks.Unref()
	c.tables.Unref()
}

// openRetentionClock opens the clock that keeps a jump of the wall clock from ending retention periods early.
func (n *Node) openRetentionClock() {
	n.retention = retention.Open(n.cfg.Machine, n.cfg.Dir, time.Now, n.cfg.Log)
}

func (n *Node) startRetentionClock(start startFunc) {
	start("save the retention clock", unfailing(n.saveRetentionClock))
}

func (n *Node) saveRetentionClock(ctx context.Context) {
	n.retention.Run(ctx, func() bool { return n.isEnabled(feature.RetentionClock) })
}

// storeOptions returns the options for a store in dir. The node opens no store itself: the member does, in replication.go.
func (n *Node) storeOptions(dir string) store.Options {
	hooks := &n.sessions.hooks
	return store.Options{
		FS:     machinefs.New(n.cfg.Machine),
		Dir:    dir,
		Now:    time.Now,
		Logger: n.cfg.Log,
		Fatal:  n.cfg.Fatal,

		// Memory.
		BlockCache:       n.caches.blocks,
		FileCache:        n.caches.tables,
		RowCacheBytes:    n.cfg.RowCacheBytes,
		WriteBufferBytes: n.cfg.WriteBufferBytes,
		RunsBytes:        n.cfg.RunsBytes,
		DirectReadsAbove: n.cfg.DirectReadsAbove,

		// The log and the disk.
		SegmentBytes: n.cfg.SegmentBytes,
		RetainBytes:  n.cfg.RetainBytes,
		RetainAge:    n.cfg.RetainAge,
		ReserveBytes: n.cfg.ReserveBytes,
		SyncEvery:    syncEvery,
		Retention:    n.retention.Clock,
		PrimaryTime:  n.observePrimaryTime,
		WriteDelay:   func(bytes int) time.Duration { return n.member.WriteDelay(bytes) },

		// What depends on the view.
		TenantOf:           n.tenantOf,
		FlushGrace:         n.flushGrace,
		FlushesByTime:      func() bool { return n.isEnabled(feature.FlushesByTime) },
		DefersIndexUpdates: func() bool { return n.isEnabled(feature.PendingIndexUpdates) },

		// Data types and search indexes.
		DropFields:  datatype.DropFields,
		CountFields: datatype.CountFields,
		Indexer:     index.Indexer{HasRoom: n.hasRoomForBackfill},

		// Sessions.
		DiskUsed:  hooks.countDiskUse,
		Meter:     hooks.workMeter,
		Expired:   hooks.countExpired,
		Swept:     func(swept store.Swept) { hooks.notifyBackgroundDeletes(n.views.Current(), swept) },
		Paused:    hooks.writesPaused,
		Listeners: hooks.storeListeners,
		Yield:     hooks.yield,
	}
}

// observePrimaryTime passes the time of an entry that a replica applies to the retention clock.
func (n *Node) observePrimaryTime(s *store.Store, t time.Time) {
	if s == n.member.Store() { // A restore replays old entries into a store of its own.
		n.retention.Observe(t)
	}
}

// tenantOf returns the id of the namespace that a shard belongs to, or 0 if the view doesn't know it.
func (n *Node) tenantOf(shard uint64) uint64 {
	v := n.views.Current()
	if v == nil {
		return 0
	}
	_, namespace := v.Shard(placement.ShardID(shard))
	if namespace == nil {
		return 0
	}
	return namespace.ID
}

// flushGrace returns how long a FLUSHDB or FLUSHALL can be undone. That needs cluster format 2, because nodes of the older release
// delete the data at once.
func (n *Node) flushGrace() time.Duration {
	if !n.isEnabled(feature.FlushUndo) {
		return 0
	}
	return n.cfg.FlushGrace
}

func (n *Node) hasRoomForBackfill(ns *store.Namespace) bool {
	return command.HasRoomForBackfill(n.views.Current(), ns)
}

// WaitApplied implements command.Node. If a full sync replaces the store during the wait, it waits on the new store.
func (n *Node) WaitApplied(ctx context.Context, index uint64) error {
	for {
		s := n.member.Store()
		if s == nil {
			return command.ErrLoading
		}
		err := s.WaitApplied(ctx, index)
		if err == nil || ctx.Err() != nil {
			return err
		}
		if n.member.Store() == s {
			return fmt.Errorf("%w: the node is shutting down", command.ErrLoading)
		}
	}
}

// hasApplied reports whether this node has applied the entry at index. It is also true while the node has no store,
// because no client can read stale data then.
func (n *Node) hasApplied(index uint64) bool {
	s := n.member.Store()
	return s == nil || s.Applied().Index >= index
}

// Settled implements command.Node. It waits until the entry at index has reached durability d.
func (n *Node) Settled(index uint64, d store.Durability) error {
	s := n.member.Store()
	if s == nil {
		return command.ErrLoading
	}
	return s.WaitDurable(index, d)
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
