package info

import (
	"fmt"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The fields in this file have the names that Kvrocks gives them, so that its exporter and alerts keep working. A field without a
// true equivalent is left out, because a constant would hide that from an alert.

// Disk holds the figures of the Disk section. Kvrocks has them in Keyspace, where Redis' clients take every line for a database.
type Disk struct {
	Stored       *Counters        // Of the caller's namespace.
	LimitBytes   int64            // The namespace's hard limit, or 0.
	Node         *atollpb.DiskUse // Nil if it has not been measured.
	WrittenIndex uint64
}

// Disk writes the Disk section. A tenant sees only its own size, because the node's figures change with other tenants' writes.
func (w *Writer) Disk(d Disk) {
	if !w.Admin {
		if d.Stored.Known {
			w.WriteField("used_db_size", d.Stored.Total.Bytes)
		}
		w.WriteField("max_db_size", d.LimitBytes)
		return
	}
	w.WriteField("sequence", d.WrittenIndex)
	w.WriteField("max_db_size", 0) // Only its disk limits a node.
	if d.Node == nil {
		return
	}
	capacity := d.Node.CapacityBytes
	used := capacity - min(capacity, d.Node.FreeBytes)
	w.WriteField("used_db_size", d.Node.DataBytes)
	w.WriteField("disk_capacity", capacity)
	w.WriteField("used_disk_size", used)
	w.WriteField("used_disk_percent", fmt.Sprintf("%.2f%%", 100*float64(used)/float64(max(1, capacity))))
}

// Engine writes the figures of Pebble and the write buffers. kvrocks_exporter reads some of them only under the title RocksDB.
func (w *Writer) Engine(data *store.Store, saves Saves) {
	s, ok := data.ReadStats()
	if !ok {
		return
	}
	w.WriteField("storage_engine", "pebble")
	w.WriteField("block_cache_usage", s.BlockCache.Size)
	w.WriteField("block_cache_hit", s.BlockCache.Hits)
	w.WriteField("block_cache_miss", s.BlockCache.Misses)
	w.WriteField("estimate_keys[metadata]", s.Total.Keys) // This column family of Kvrocks has one row for each key.
	w.WriteField("cur_mem_tables", s.WriteBufferBytes)
	w.WriteField("num_immutable_tables", max(0, s.WriteBuffers-1))
	w.WriteField("snapshots", s.Snapshots.Count)
	w.WriteField("num_running_compactions", s.Compact.NumInProgress)
	w.WriteField("num_background_errors", s.Compact.FailedCount)
	w.WriteField("flush_count", s.Ingest.Count) // Pebble ingests each flushed write buffer.
	w.WriteField("compaction_count", s.Compact.Count)
	saving := "no"
	if saves.Busy {
		saving = "yes"
	}
	w.WriteField("is_bgsaving", saving)
}
