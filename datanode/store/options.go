package store

import (
	"log/slog"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/internal/cluster/retention"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Options configures a store. Every field must be set, unless its comment says what nil or zero means.
type Options struct {
	FS  vfs.FS
	Dir string // The directory that holds pebble/, log/ and manifest.synced.
	// BlockCache is Pebble's block cache. All stores that a node opens share it. Other caches borrow from it (package loan).
	BlockCache *pebble.Cache
	// FileCache holds the open sstables. All stores that a node opens share it. If it is nil, the store has its own.
	FileCache *pebble.FileCache
	// DirectReadsAbove is the total size of the sstables, in bytes, above which point reads bypass the kernel's page cache.
	// If it is 0, they never do.
	DirectReadsAbove int64
	// RowCacheBytes is the memory for the store's own caches. It is divided as follows:
	//
	//   - 1/4 for row metadata, which lets overwrites avoid a read, and which can take about as much again from the values;
	//   - 1/16 for a Bloom filter of all keys, which takes twice that while it is rebuilt;
	//   - 1/32 for the indexes of sorted set ranks and of tombstone ranges;
	//   - the rest for the values of hot rows.
	RowCacheBytes int
	// WriteBufferBytes is the size at which a write buffer, the store's equivalent of a memtable, is flushed to Pebble.
	// A second buffer of this size takes the new writes during the flush.
	WriteBufferBytes int
	// RunsBytes limits the memory that all transactions together may hold for rows and results. One transaction may use
	// three quarters of it. If it is 0, only the size of a transaction's writes is limited.
	RunsBytes    int
	SegmentBytes int64 // The size of a log segment file.
	RetainBytes  int64 // The limit on the size of old log segments that are retained.
	RetainAge    time.Duration
	// LogNeededAfter is replog.Options.NeededAfter. It may be nil.
	LogNeededAfter func(first uint64) uint64
	// ReserveBytes is the free disk space below which the disk counts as full. disk_space.go lists what is refused then.
	ReserveBytes uint64
	SyncEvery    time.Duration
	Now          func() time.Time
	Logger       *slog.Logger
	// Fatal must end the process. It is called when the state on disk is unknown, as after a failed fsync.
	Fatal func(error)
	// Yield gives up the CPU to other goroutines. Long-running work calls it every few hundred microseconds. If it is
	// nil, runtime.Gosched is used.
	Yield func()
	// Expired, if not nil, is called after a commit with the number of expired keys and hash fields that the
	// transaction has removed or replaced.
	Expired func(namespace uint64, keys, fields int)
	// DiskUsed, if not nil, is told the bytes that a namespace's transactions and preloads have read from sstables because the block
	// cache lacked them, and the bytes of rows that its transactions have appended to the log. It must not block.
	DiskUsed func(namespace uint64, read, logged uint64)
	// Meter, if not nil, returns the meter that is charged for expiry, eviction, the deletion of garbage and the maintenance of indexes.
	// The result may be nil.
	Meter func() work.Meter
	// TenantOf, if not nil, returns the id of the tenant that a shard belongs to, or 0 if that isn't known yet. It must not block.
	// Without it, each shard counts as a tenant when the disk is full.
	TenantOf func(shard uint64) uint64
	// Swept, if not nil, is called with the expired or evicted keys that were deleted in the background, while their
	// locks are still held. The keys are only valid during the call.
	Swept func(Swept)
	// Listeners, if not nil, is called before a replica applies a log entry, and returns two functions. The first
	// returns the Listener to notify of a namespace's changed keys. It is nil if no client is listening. The second is
	// called after the last notification, while the keys are still locked.
	Listeners func() (of func(namespace uint64) Listener, done func())
	// Paused, if not nil, reports whether the background deletion should leave a namespace's expired keys in place for
	// now. Reads treat these keys as missing in any case.
	Paused func(namespace uint64) bool
	// FlushGrace, if not nil, returns how long the data that FLUSHDB removes is kept so that it can be recovered. Zero
	// means that it isn't kept.
	FlushGrace func() time.Duration
	// Retention, if not nil, keeps a jump of Now from ending grace periods and RetainAge early.
	Retention *retention.Clock
	// PrimaryTime, if not nil, is told the time of an entry that a replica is about to apply, unless the previous entry had the
	// same second. It must not block.
	PrimaryTime func(*Store, time.Time)
	// FlushesByTime, if not nil, reports whether the ID of a new FLUSHDB or FLUSHALL is based on the current time.
	// Otherwise the ID comes from a counter, as in older releases.
	FlushesByTime func() bool
	// DropFields removes expired fields from the hash at key, as many as fit into one transaction. It reports whether
	// it has removed all of them. It may be nil only if the store never holds hashes with expiring fields.
	DropFields func(tx *Tx, db DB, key []byte) bool
	// CountFields, if not nil, returns the number of fields of the hash that the Row describes.
	CountFields func(Row) int
	// Indexer keeps the search indexes up to date. It may be nil only if no transaction writes to a database with an index.
	Indexer Indexer
	// DefersIndexUpdates, if not nil, reports whether an update that doesn't fit into its transaction may be left to the Indexer's job.
	DefersIndexUpdates func() bool

	// WriteDelay, if set, returns how long to delay a transaction of the given size whose reply doesn't wait for replicas.
	WriteDelay func(bytes int) time.Duration
}

// settings is a Store's copy of its Options, without the types of Pebble's caches. pebble_interfaces.go gives the reason.
type settings struct {
	FS                 vfs.FS
	Dir                string
	BlockCache         blockCache
	DirectReadsAbove   int64
	RowCacheBytes      int
	WriteBufferBytes   int
	RunsBytes          int
	SegmentBytes       int64
	RetainBytes        int64
	RetainAge          time.Duration
	LogNeededAfter     func(first uint64) uint64
	ReserveBytes       uint64
	SyncEvery          time.Duration
	Now                func() time.Time
	Logger             *slog.Logger
	Fatal              func(error)
	Yield              func()
	Expired            func(namespace uint64, keys, fields int)
	DiskUsed           func(namespace uint64, read, logged uint64)
	Meter              func() work.Meter
	TenantOf           func(shard uint64) uint64
	Swept              func(Swept)
	Listeners          func() (of func(namespace uint64) Listener, done func())
	Paused             func(namespace uint64) bool
	FlushGrace         func() time.Duration
	Retention          *retention.Clock
	PrimaryTime        func(*Store, time.Time)
	FlushesByTime      func() bool
	DropFields         func(tx *Tx, db DB, key []byte) bool
	CountFields        func(Row) int
	Indexer            Indexer
	DefersIndexUpdates func() bool
	WriteDelay         func(bytes int) time.Duration
}

func settingsOf(o Options) *settings {
	return &settings{
		FS:                 o.FS,
		Dir:                o.Dir,
		BlockCache:         o.BlockCache,
		DirectReadsAbove:   o.DirectReadsAbove,
		RowCacheBytes:      o.RowCacheBytes,
		WriteBufferBytes:   o.WriteBufferBytes,
		RunsBytes:          o.RunsBytes,
		SegmentBytes:       o.SegmentBytes,
		RetainBytes:        o.RetainBytes,
		RetainAge:          o.RetainAge,
		LogNeededAfter:     o.LogNeededAfter,
		ReserveBytes:       o.ReserveBytes,
		SyncEvery:          o.SyncEvery,
		Now:                o.Now,
		Logger:             o.Logger,
		Fatal:              o.Fatal,
		Yield:              o.Yield,
		Expired:            o.Expired,
		DiskUsed:           o.DiskUsed,
		Meter:              o.Meter,
		TenantOf:           o.TenantOf,
		Swept:              o.Swept,
		Listeners:          o.Listeners,
		Paused:             o.Paused,
		FlushGrace:         o.FlushGrace,
		Retention:          o.Retention,
		PrimaryTime:        o.PrimaryTime,
		FlushesByTime:      o.FlushesByTime,
		DropFields:         o.DropFields,
		CountFields:        o.CountFields,
		Indexer:            o.Indexer,
		DefersIndexUpdates: o.DefersIndexUpdates,
		WriteDelay:         o.WriteDelay,
	}
}

func (o *settings) logOptions() replog.Options {
	return replog.Options{
		FS: o.FS, Dir: o.FS.PathJoin(o.Dir, logDir), SegmentBytes: o.SegmentBytes, RetainBytes: o.RetainBytes,
		RetainAge: o.RetainAge, Now: o.Now, Retention: o.Retention, Logger: o.Logger, NeededAfter: o.LogNeededAfter,
	}
}
