// Package store keeps the rows of all tenants in Pebble, and writes them through the replicated log.
//
// A write goes first to the log, then to a write buffer in memory, and later to Pebble as sstables. Start reading at
// tx.go. DESIGN.md explains the invariants. The file names show the parts:
//
//   - tx*: transactions, with their reads, scans, write sets and memory limits.
//   - commit*: the group commit, which turns concurrent transactions into one log entry.
//   - apply*: applying an entry to the write buffer, the caches and the counters. The primary, replicas and recovery
//     all use this code.
//   - buffer_list.go, snapshot_iterator.go, flush*: the write buffers, the iterator that merges them with Pebble, and
//     flushes.
//   - namespace*, keyspace_*: tenants, their locks, and the mapping of their databases to key ranges.
//   - sweep*, disk_*, log_*: background deletion, disk space, and the log's fsyncs and retention.
//   - preload*, pebble*: reading a command's rows before it takes its locks, and how Pebble is opened and read.
//   - index_*: the rows of search indexes, and the hook that keeps them up to date.
//   - move_*, split_*: copying a shard to another group, or dividing it among new shards.
//   - evict.go, checkpoint.go: deleting a cache's keys, and checkpoints.
//   - lifecycle.go, role.go: opening and closing the store, and whether it takes writes or a primary's entries.
//   - format_*: the stored encoding of keys and values.
//   - verify*, range_checksums.go: the offline check of a store, and the comparison of replicas.
package store
