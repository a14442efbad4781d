package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/diskread"
	"github.com/atolldb/atoll/datanode/store/internal/pebblecheck"
	"github.com/atolldb/atoll/datanode/store/internal/rangecache"
	"github.com/atolldb/atoll/datanode/store/internal/rowcache"
	"github.com/atolldb/atoll/datanode/store/writebuffer"
	"github.com/atolldb/atoll/internal/broadcast"
	"github.com/atolldb/atoll/internal/retention"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Options configures a store. Every field must be set, unless its comment says what nil or zero means.
type Options struct {
	FS  vfs.FS
	Dir string // The directory that holds pebble/, log/ and manifest.synced.
	// BlockCache is Pebble's block cache. All stores that a node opens share it. The range cache borrows up to a quarter of it.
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

// Store holds a node's data: a Pebble database, its replicated log, and the in-memory state that is derived from the
// rows. A node that installs a snapshot replaces its Store, and each Store is called a generation.
type Store struct {
	opts  Options
	db    *pebble.DB
	log   *replog.Log
	lsm   pebbleState
	reads pebbleReads

	namespaces namespaceTable
	importing  sync.Map // Ids of the namespaces that reject client writes during an import from another server.
	copies     sync.Map // Ids of the namespaces that have a sysCopy row.

	// The write path, in the order in which a write passes through it.
	versions      atomic.Uint64 // The highest version number that was given to a value stored in several rows.
	spilling      sync.Map      // Version numbers of large values that are still being written. Garbage collection skips them.
	pace          writePace
	committer     committer
	replica       replicaState
	applier       applyState
	applied       atomic.Pointer[Applied]
	appliedSignal broadcast.Signal // Wakes WaitApplied.
	waiter        commitWaiters
	buffers       bufferList
	flusher       flusher

	// Caches. They are updated whenever a log entry is applied, so they are never stale.
	rowCache      *rowcache.Cache
	filter        keyFilter
	ranges        *rangecache.Cache
	ranks         rankCache
	tombstones    tombstoneCache
	keyTombstones keyTombstoneCache

	// Background work.
	syncWake  signal // Wakes syncLoop.
	retention logRetention
	removed   reclaimQueue
	sweeper   sweeper
	indexing  indexing

	disk   diskSpace
	dirs   dirCheck
	health health
	life   lifecycle
}

const (
	pebbleDir = pebblecheck.PebbleDir
	logDir    = "log"
	// How long Close waits for the last flush. Unflushed rows are replayed from the log at the next open.
	closeFlush = 30 * time.Second
)

// WriteBuffers is the number of write buffers that a store may have in memory: the active buffer, a buffer that is
// being flushed, and a flushed buffer that a long read still pins or that isn't garbage collected yet.
const WriteBuffers = sealedMax + 2

// Create creates an empty store whose log begins at start, and opens it in the Replica role.
func Create(opts Options, start replog.Start) (*Store, error) {
	for _, d := range [...]string{pebbleDir, logDir} {
		if err := opts.FS.MkdirAll(opts.FS.PathJoin(opts.Dir, d), 0o755); err != nil {
			return nil, fmt.Errorf("create store: %w", err)
		}
	}
	l, err := replog.Create(opts.logOptions(), start)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(l.Close(), diskfile.SyncDir(opts.FS, opts.Dir), diskfile.SyncDir(opts.FS, opts.FS.PathDir(opts.Dir))); err != nil {
		return nil, fmt.Errorf("create store: %w", err)
	}
	return open(opts, openOptions{create: true})
}

func (o *Options) logOptions() replog.Options {
	return replog.Options{
		FS: o.FS, Dir: o.FS.PathJoin(o.Dir, logDir), SegmentBytes: o.SegmentBytes, RetainBytes: o.RetainBytes,
		RetainAge: o.RetainAge, Now: o.Now, Retention: o.Retention, Logger: o.Logger, NeededAfter: o.LogNeededAfter,
	}
}

// Open opens an existing store in the Replica role. It replays the log on top of Pebble's data, so that every write
// that was visible before is visible again. A former primary replays its whole log, and a replica replays up to its
// recorded commit index.
func Open(opts Options) (*Store, error) { return open(opts, openOptions{}) }

// OpenSnapshot opens the files of a checkpoint as a store. If the files include no log, it creates an empty log that
// starts after the last entry flushed to Pebble. The caller must then append the remaining entries of the checkpoint.
// The parameter to is the index of the checkpoint's last entry. sum is the checksum of that entry's body, or nil if it
// is unknown.
func OpenSnapshot(opts Options, to uint64, sum *uint32) (*Store, error) {
	if err := opts.FS.MkdirAll(opts.FS.PathJoin(opts.Dir, logDir), 0o755); err != nil {
		return nil, fmt.Errorf("open snapshot: %w", err)
	}
	if err := diskfile.SyncDir(opts.FS, opts.Dir); err != nil {
		return nil, fmt.Errorf("open snapshot: %w", err)
	}
	return open(opts, openOptions{checkpoint: true, to: to, sum: sum})
}

// newStore initializes the parts of a store that need no files.
func newStore(opts Options) *Store {
	if opts.Yield == nil {
		opts.Yield = runtime.Gosched
	}
	s := &Store{opts: opts, syncWake: newSignal()}
	s.sweeper.wake, s.removed.wake = newSignal(), newSignal()
	s.flusher.wake, s.flusher.done, s.flusher.sem = newSignal(), newSignal(), make(chan struct{}, 1)
	s.committer.admission = make(chan struct{}, 1)
	s.buffers.memory = writebuffer.NewMemory(opts.WriteBufferBytes)
	s.buffers.memory.NeverOverwritten = isExpiryRow // Rate limiters and sessions move an expiry with each request.
	s.buffers.list.Store(&writeBuffers{{Buffer: s.buffers.memory.New(0)}})
	s.rowCache = rowcache.New(opts.RowCacheBytes/32*21, opts.RowCacheBytes/4)
	s.ranks.limit, s.tombstones.limit = opts.RowCacheBytes/64, int64(opts.RowCacheBytes/64)
	s.filter.limit, s.filter.rowsMin, s.filter.full = int64(opts.RowCacheBytes/16), filterRowsMin, newSignal()
	s.reads.files = diskread.New(opts.FS, opts.Now, opts.Logger)
	s.reads.pool.init()
	s.indexing.init(s)
	s.ranges = rangecache.New(int(opts.BlockCache.MaxSize()/4), opts.BlockCache.Reserve)
	s.committer.backpressure.init()
	s.committer.idle.L = &s.committer.mu
	s.applied.Store(&Applied{})
	s.flusher.position.Store(&Applied{})
	s.disk.free.Store(math.MaxInt64)
	s.disk.wake = newSignal()
	s.disk.stepTurn = make(chan struct{}, 1)
	s.retention.wake = newSignal()
	s.pace.init(opts.WriteBufferBytes)
	return s
}

// openOptions says how to open a store's files.
type openOptions struct {
	create     bool    // Create a new Pebble database.
	replayAll  bool    // Replay the whole log, including entries that aren't known to be committed.
	checkpoint bool    // The files are those of a checkpoint, which may lack a log.
	to         uint64  // When opening a checkpoint, the index of its last entry.
	sum        *uint32 // The checksum of that entry's body, or nil if it is unknown.
}

func open(opts Options, what openOptions) (*Store, error) {
	s := newStore(opts)
	s.lsm.create = what.create
	err := s.openFiles(what)
	if err == nil {
		err = s.dirs.open(opts.FS, opts.Dir)
	}
	if err != nil {
		err = errors.Join(err, s.dirs.close(), s.closeFiles())
		return nil, fmt.Errorf("open store %s: %w", opts.Dir, err)
	}
	s.tuneReadMode()
	s.measureSpace()
	ctx, cancel := context.WithCancel(context.Background())
	s.life.ctx, s.life.cancel = ctx, cancel
	s.life.workers.Go(func() { s.syncLoop(ctx) })
	s.life.workers.Go(func() { s.spaceLoop(ctx) })
	s.life.workers.Go(func() { s.compactForSpaceLoop(ctx) })
	s.life.workers.Go(func() { s.logRetentionLoop(ctx) })
	s.life.workers.Go(func() { s.flushLoop(ctx) })
	s.life.workers.Go(func() { s.sweepLoop(ctx) })
	s.life.workers.Go(func() { s.indexing.run(ctx) })
	s.life.workers.Go(func() { s.returnIdleMemory(ctx) })
	s.life.workers.Go(func() { s.namespaces.releaseIdleStripes(ctx) })
	s.life.workers.Go(func() { s.reclaimLoop(ctx) })
	s.life.workers.Go(func() { s.idleReclaimLoop(ctx) })
	s.life.workers.Go(func() { s.filterLoop(ctx) })
	s.life.workers.Go(func() { s.rowCache.Prefault(ctx, s.opts.Yield) })
	s.life.workers.Go(func() { s.tuneReadsLoop(ctx) })
	return s, nil
}

// openFiles opens the log and Pebble, and replays the log. The log is opened first, which fsyncs it. The order matters
// because Pebble must never be ahead of the log, and opening Pebble fsyncs any files that a killed process had only
// written.
//
// For a checkpoint, Pebble is opened first, because the new log starts at the position that is stored in Pebble.
func (s *Store) openFiles(what openOptions) (err error) {
	fs := s.newLogFirstFS()
	if !what.checkpoint {
		if s.log, err = replog.Open(s.opts.logOptions()); err != nil {
			return err
		}
		fs.log.Store(s.log)
	}
	if err := s.openPebble(fs); err != nil {
		return err
	}
	if err := s.loadSystemRows(); err != nil {
		return err
	}
	if err := s.trimLogBeforeReplay(); err != nil {
		return err
	}
	if what.checkpoint {
		st := s.applied.Load()
		start := replog.Start{History: st.History, Epoch: st.Epoch, Index: st.Index}
		if st.Index == what.to {
			start.Sum = what.sum
		}
		s.log, err = replog.OpenOrCreate(s.opts.logOptions(), start)
		if err != nil {
			return err
		}
		fs.log.Store(s.log)
	}
	if err := s.replay(what.replayAll); err != nil || s.applied.Load().Index == 0 {
		return err
	}
	// Compactions were disabled during the open. This flush only serves to make Pebble notice that they are allowed
	// now.
	if _, err := s.db.AsyncFlush(); err != nil {
		return fmt.Errorf("flush: %w", err)
	}
	return nil
}

// loadSystemRows loads the node's own rows from Pebble: the flushed position, the counters and the state of keyspaces
// and namespaces.
func (s *Store) loadSystemRows() error {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte{0}, UpperBound: []byte{1}})
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		var v []byte
		if v, err = it.ValueAndErr(); err == nil {
			err = s.loadSystemRow(it.Key(), v)
		}
	}
	return errors.Join(err, it.Error(), it.Close())
}

func (s *Store) loadSystemRow(key, value []byte) error {
	k, ok := parseRowKey(key)
	if !ok {
		return fmt.Errorf("%w: system row %x can't be decoded", ErrDamage, key)
	}
	switch k.kind {
	case sysPosition:
		a, err := decodePosition(value)
		if err != nil {
			return err
		}
		s.applied.Store(&a)
		s.flusher.position.Store(&a)
		s.flusher.sealedIndex = a.Index
		s.versions.Store(a.Versions)
	case sysCounters:
		ns, rest, _ := decodeNumber(k.rest)
		ks, _, ok := decodeNumber(rest)
		if !ok || !s.Namespace(ns).keyspace(ks).decodeCounters(value) {
			return fmt.Errorf("%w: counters row %x can't be decoded", ErrDamage, key)
		}
		n := s.Namespace(ns)
		n.markChanged()
		s.sweeper.unsurveyed = append(s.sweeper.unsurveyed, n.keyspace(ks))
	default:
		s.observeSystemRow(k, value, true)
	}
	return nil
}

// replay applies the log entries that follow the last entry flushed to Pebble. It stops at the commit index, or at the
// end of the log if whole is set. In a store written by Atoll's first release, Pebble may already have some of these
// entries. Applying them again is harmless, because entries contain rows and not commands.
func (s *Store) replay(whole bool) error {
	from := s.applied.Load().Index
	st := s.log.State()
	if st.Last < from {
		return fmt.Errorf("%w: the store has applied entry %d, but its log ends at entry %d", ErrDamage, from, st.Last)
	}
	s.log.Commit(from) // Flushed entries are committed, but a power failure may have lost the record of that.
	to := min(st.Committed, st.Last)
	if whole {
		to = st.Last
	}
	s.log.ResetCommitIndex()
	if to <= from {
		return nil
	}
	r, err := s.log.NewReader(from + 1)
	if err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	began := s.opts.Now()
	ctx, done := s.lsm.replay.newReplayContext()
	defer done()
	if err := s.ApplyTo(ctx, r, to); err != nil {
		return fmt.Errorf("replay: %w", cmp.Or(context.Cause(ctx), err))
	}
	s.opts.Logger.Info("replayed the log", "from", from+1, "to", to, "last_index", st.Last, "took", s.opts.Now().Sub(began))
	return nil
}

// Applied returns the position of the last log entry that is applied and visible to reads.
func (s *Store) Applied() Applied { return *s.applied.Load() }

// WaitApplied blocks until the log entry with the given index is applied. It returns the context's error or ErrClosed
// if the wait ends early.
func (s *Store) WaitApplied(ctx context.Context, index uint64) error {
	for {
		advanced := s.appliedSignal.Next()
		if s.applied.Load().Index >= index {
			return nil
		}
		select {
		case <-advanced:
		case <-ctx.Done():
			return ctx.Err()
		case <-s.life.ctx.Done():
			return ErrClosed
		}
	}
}

// Log returns the store's log, for replication.
func (s *Store) Log() *replog.Log { return s.log }

// TotalCounters returns the sum of the counters of all namespaces.
func (s *Store) TotalCounters() Counters { return s.namespaces.totalSize().Counters }

// Metrics returns Pebble's metrics.
func (s *Store) Metrics() *pebble.Metrics { return s.db.Metrics() }

// Dir returns the store's directory.
func (s *Store) Dir() string { return s.opts.Dir }

// DiskFull reports whether the store rejects writes for lack of disk space. Writes that free space, and those of
// namespaces that have hardly grown, may still be accepted.
func (s *Store) DiskFull() bool { return s.disk.full.Load() }
