package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/cache/rangecache"
	"github.com/atolldb/atoll/datanode/store/internal/cache/rowcache"
	"github.com/atolldb/atoll/datanode/store/internal/disk/diskread"
	"github.com/atolldb/atoll/datanode/store/internal/disk/pebblecheck"
	"github.com/atolldb/atoll/datanode/store/writebuffer"
	"github.com/atolldb/atoll/internal/base/broadcast"
	"github.com/atolldb/atoll/internal/base/fairshare"
	"github.com/cockroachdb/pebble/v2"
)

// Store holds a node's data: a Pebble database, its replicated log, and the in-memory state that is derived from the
// rows. A node that installs a snapshot replaces its Store, and each Store is called a generation.
type Store struct {
	opts  settings
	db    database
	log   *replog.Log
	lsm   pebbleState
	reads pebbleReads

	namespaces namespaceTable
	importing  sync.Map // Ids of the namespaces that reject client writes during an import from another server.
	copies     sync.Map // Ids of the namespaces that have a sysCopy row.

	// The write path, in the order in which a write passes through it.

	// versions is the highest version that any value with sub rows has got. A primary's transactions draw new versions
	// from it. Every log entry carries its value, and apply raises it to the entry's, so neither a restarted nor a
	// newly chosen primary reuses a version that is in its data. Keyspaces and search indexes draw their numbers from it too.
	versions  atomic.Uint64
	spilling  sync.Map // Version numbers of large values that are still being written. Garbage collection skips them.
	pace      writePace
	committer committer
	replica   replicaState
	applier   applyState
	// applied is the position of the last entry whose rows readers can see. Once the store is open, only apply replaces
	// it, under applier.mu, after the entry's rows are in the write buffer and the caches. It is read without a lock,
	// so the Applied that it points to is never modified.
	//
	// Applied doesn't mean committed. A primary applies an entry right after appending it, and delays the replies
	// instead (see CommitWaiter). A replica normally applies only committed entries. See commitWaiters.inherited for the
	// exceptions.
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
	log, err := replog.Create(settingsOf(opts).logOptions(), start)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(log.Close(), diskfile.SyncDir(opts.FS, opts.Dir), diskfile.SyncDir(opts.FS, opts.FS.PathDir(opts.Dir))); err != nil {
		return nil, fmt.Errorf("create store: %w", err)
	}
	return open(opts, openOptions{create: true})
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
	s := &Store{opts: *settingsOf(opts), syncWake: newSignal()}
	s.lsm.open = func(fs *logFirstFS) (database, error) { return openDatabase(s, fs, opts.BlockCache, opts.FileCache) }
	s.lsm.compactions.init()
	s.sweeper.wake = newSignal()
	s.removed.wake = newSignal()
	s.flusher.wake = newSignal()
	s.flusher.done = newSignal()
	s.flusher.sem = make(chan struct{}, 1)
	s.committer.admission = fairshare.NewPool[uint64](fairshare.LargeCommits)
	s.buffers.memory = writebuffer.NewMemory(opts.WriteBufferBytes)
	s.buffers.memory.NeverOverwritten = isExpiryRow // Rate limiters and sessions move an expiry with each request.
	s.buffers.list.Store(&writeBuffers{{Buffer: s.buffers.memory.New(0)}})
	s.rowCache = rowcache.New(opts.RowCacheBytes/32*21, opts.RowCacheBytes/4)
	s.ranks.limit = opts.RowCacheBytes / 64
	s.tombstones.limit = int64(opts.RowCacheBytes / 64)
	s.filter.limit = int64(opts.RowCacheBytes / 16)
	s.filter.rowsMin = filterRowsMin
	s.filter.full = newSignal()
	s.reads.files = diskread.New(opts.FS, opts.Now, opts.Logger)
	s.reads.pool.init()
	s.reads.mapped.init(s)
	s.indexing.init(s)
	s.ranges = rangecache.New(int(opts.BlockCache.MaxSize()/4), opts.BlockCache.Reserve)
	s.committer.backpressure.init()
	s.committer.idle.L = &s.committer.mu
	s.committer.clock.now = opts.Now
	s.replica.clock.now = opts.Now
	s.flusher.clock.now = opts.Now
	s.applied.Store(&Applied{})
	s.flusher.position.Store(&Applied{})
	s.disk.free.Store(math.MaxInt64)
	s.disk.wake = newSignal()
	s.disk.stepTurn = make(chan struct{}, 1)
	s.disk.held.guard.IsHeld = s.isHeld
	s.disk.held.guard.LackingBytes = s.lackingForCompaction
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
	s.life.ctx = ctx
	s.life.cancel = cancel
	s.life.workers.Go(func() { s.syncLoop(ctx) })
	s.life.workers.Go(func() { s.spaceLoop(ctx) })
	s.life.workers.Go(func() { s.compactForSpaceLoop(ctx) })
	s.life.workers.Go(func() { s.logRetentionLoop(ctx) })
	s.life.workers.Go(func() { s.flushLoop(ctx) })
	s.life.workers.Go(func() { s.sweepLoop(ctx) })
	s.life.workers.Go(func() { s.indexing.run(ctx) })
	s.life.workers.Go(func() { s.returnIdleMemory(ctx) })
	s.life.workers.Go(func() { s.namespaces.releaseIdleStripes(ctx, s.log) })
	s.life.workers.Go(func() { s.reclaimLoop(ctx) })
	s.life.workers.Go(func() { s.idleReclaimLoop(ctx) })
	s.life.workers.Go(func() { s.filterLoop(ctx) })
	s.life.workers.Go(func() { s.rowCache.Prefault(ctx, s.opts.Yield) })
	s.life.workers.Go(func() { s.tuneReadsLoop(ctx) })
	s.life.workers.Go(func() { s.blockMapLoop(ctx) })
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
		s.log, err = replog.Open(s.opts.logOptions())
		if err != nil {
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
		flushed := s.applied.Load()
		start := replog.Start{History: flushed.History, Epoch: flushed.Epoch, Index: flushed.Index}
		if flushed.Index == what.to {
			start.Sum = what.sum
		}
		s.log, err = replog.OpenOrCreate(s.opts.logOptions(), start)
		if err != nil {
			return err
		}
		fs.log.Store(s.log)
	}
	err = s.replay(what.replayAll)
	s.lsm.replay.defersFlushes = false
	if err != nil || s.applied.Load().Index == 0 {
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
	it, err := s.db.NewIter(pebble.IterOptions{LowerBound: []byte{0}, UpperBound: []byte{1}})
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		var value []byte
		value, err = it.ValueAndErr()
		if err == nil {
			err = s.loadSystemRow(it.Key(), value)
		}
	}
	return errors.Join(err, it.Error(), it.Close())
}

func (s *Store) loadSystemRow(key, value []byte) error {
	row, ok := parseRowKey(key)
	if !ok {
		return fmt.Errorf("%w: system row %x can't be decoded", ErrDamage, key)
	}
	switch row.kind {
	case sysPosition:
		flushed, err := decodePosition(value)
		if err != nil {
			return err
		}
		s.applied.Store(&flushed)
		s.applier.openedAt = flushed.Index
		s.flusher.position.Store(&flushed)
		s.flusher.sealedIndex = flushed.Index
		s.versions.Store(flushed.Versions)
	case sysCounters:
		ns, rest, _ := decodeNumber(row.rest)
		ks, _, ok := decodeNumber(rest)
		if !ok || !s.Namespace(ns).keyspace(ks).decodeCounters(value) {
			return fmt.Errorf("%w: counters row %x can't be decoded", ErrDamage, key)
		}
		namespace := s.Namespace(ns)
		namespace.markChanged()
		s.sweeper.unsurveyed = append(s.sweeper.unsurveyed, namespace.keyspace(ks))
	default:
		s.observeSystemRow(row, value, true)
	}
	return nil
}

// replay applies the log entries that follow the last entry flushed to Pebble. It stops at the commit index, or at the
// end of the log if whole is set. In a store written by Atoll's first release, Pebble may already have some of these
// entries. Applying them again is harmless, because entries contain rows and not commands.
func (s *Store) replay(whole bool) error {
	from := s.applied.Load().Index
	logState := s.log.State()
	if logState.Last < from {
		return fmt.Errorf("%w: the store has applied entry %d, but its log ends at entry %d", ErrDamage, from, logState.Last)
	}
	s.log.Commit(from) // Flushed entries are committed, but a power failure may have lost the record of that.
	to := min(logState.Committed, logState.Last)
	if whole {
		to = logState.Last
	}
	s.log.ResetCommitIndex()
	if to <= from {
		return nil
	}
	reader, err := s.log.NewReader(from + 1)
	if err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	began := s.opts.Now()
	ctx, done := s.lsm.replay.newReplayContext()
	defer done()
	if err := s.ApplyTo(ctx, reader, to); err != nil {
		return fmt.Errorf("replay: %w", cmp.Or(context.Cause(ctx), err))
	}
	s.opts.Logger.Info("replayed the log", "from", from+1, "to", to, "last_index", logState.Last, "took", s.opts.Now().Sub(began))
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
