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
	"github.com/atolldb/atoll/datanode/store/internal/pebblecheck"
	"github.com/atolldb/atoll/datanode/store/internal/rowcache"
	"github.com/atolldb/atoll/datanode/store/writebuffer"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Options configure a store; every field must be set.
type Options struct {
	FS  vfs.FS
	Dir string // holds pebble/, log/ and manifest.synced
	// BlockCache is shared by the generations of a node.
	BlockCache *pebble.Cache
	// RowCacheBytes is for hot rows: a quarter to about a half of it for what overwrites must know of rows, a sixteenth for the filter,
	// which takes twice that while it is made anew, and a 32nd for what ranks in sorted sets, and walks over what was removed, go by.
	RowCacheBytes int
	// WriteBufferBytes of rows are collected before they go to Pebble. So many more may be on their way.
	WriteBufferBytes int
	// RunsBytes of rows, results and the like may be held by all runs together, three quarters of it by one; 0: runs have the bounds of what
	// they write.
	RunsBytes    int
	SegmentBytes int64 // of the log
	RetainBytes  int64 // of the log
	RetainAge    time.Duration
	ReserveBytes uint64 // only what frees space is written when the disk has less than this free, and nothing below a quarter of it
	SyncEvery    time.Duration
	Now          func() time.Time
	Logger       *slog.Logger
	Fatal        func(error) // ends the process; called when what the disk holds is unknown
	// Yield lets others have the processor; long work calls it every few hundred microseconds. Nil is runtime.Gosched.
	Yield func()
	// Expired, unless nil, is told how many keys of a namespace, and fields of its hashes, a run has removed or replaced since their time
	// had run out.
	Expired func(namespace uint64, keys, fields int)
	// Swept, unless nil, is told of the keys that the sweeper has deleted for that, under their locks.
	Swept func(Swept)
	// Listeners, unless nil, returns who listens to the keys of a namespace that an entry changes on a replica, and what to call when all were
	// told, under their locks; nil: nobody listens.
	Listeners func() (of func(namespace uint64) Listener, done func())
	// Paused, unless nil, reports whether what has run out of a namespace stays for now. Nobody sees it.
	Paused func(namespace uint64) bool
	// FlushGrace, unless nil, returns for how long what FLUSHDB takes away can be adopted again; 0: not at all.
	FlushGrace func() time.Duration
	// FlushesByTime, unless nil, reports whether new flushes are numbered by their time: see newFlushID.
	FlushesByTime func() bool
	// DropFields removes fields of a hash that have run out, as many as are good for one run, and reports whether that was all.
	// Only a store that nobody writes such hashes to may be without.
	DropFields func(tx *Tx, db DB, key []byte) bool
	// CountFields, unless nil, returns how many fields the row of a hash has.
	CountFields func(Row) int
}

// Store is one generation: a Pebble store, its replicated log, and what is derived from the rows.
type Store struct {
	opts Options
	db   *pebble.DB
	log  *replog.Log
	lsm  pebbleState

	namespaces sync.Map // id -> *Namespace
	importing  sync.Map // Ids of the namespaces that an import has locked.

	// The write path, in the order in which a write passes through it.
	versions      atomic.Uint64 // The highest version that was handed out.
	spilling      sync.Map      // Versions whose rows a running transaction has spilled.
	committer     committer
	replica       replicaState
	applier       applyState
	applied       atomic.Pointer[Applied]
	appliedSignal broadcaster // Wakes WaitApplied.
	waiter        commitWaiters
	buffers       bufferList
	flusher       flusher

	// Caches. The applier keeps them consistent with the rows.
	rowCache      *rowcache.Cache
	filter        keyFilter
	ranks         rankCache
	tombstones    tombstoneCache
	keyTombstones keyTombstoneCache

	// Background work.
	syncWake  signal // Wakes syncLoop.
	retention logRetention
	removed   reclaimQueue
	sweeper   sweeper

	disk   diskSpace
	dirs   dirCheck
	health health
	life   lifecycle
}

const (
	pebbleDir  = pebblecheck.PebbleDir
	logDir     = "log"
	closeFlush = 30 * time.Second // a close that can't flush leaves the rest to the log's replay
)

// WriteBuffers is how many times the write buffer's size a store may hold in memory: one that fills, one on its way into
// Pebble, and one that a long read holds, or the garbage collector has yet to take.
const WriteBuffers = sealedMax + 2

// Create makes an empty store at start and opens it as a replica's.
func Create(opts Options, start replog.Start) (*Store, error) {
	for _, d := range [...]string{pebbleDir, logDir} {
		if err := opts.FS.MkdirAll(opts.FS.PathJoin(opts.Dir, d), 0o755); err != nil {
			return nil, fmt.Errorf("create store: %w", err)
		}
	}
	l, err := replog.Create(opts.log(), start)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(l.Close(), diskfile.SyncDir(opts.FS, opts.Dir), diskfile.SyncDir(opts.FS, opts.FS.PathDir(opts.Dir))); err != nil {
		return nil, fmt.Errorf("create store: %w", err)
	}
	return open(opts, replog.Open, openOptions{create: true})
}

func (o *Options) log() replog.Options {
	return replog.Options{
		FS: o.FS, Dir: o.FS.PathJoin(o.Dir, logDir), SegmentBytes: o.SegmentBytes, RetainBytes: o.RetainBytes,
		RetainAge: o.RetainAge, Now: o.Now, Logger: o.Logger,
	}
}

// Open opens a store as a replica's: it replays the log over what Pebble holds, so that when it returns everything is shown
// that was shown before: the whole log of a primary, and a replica's up to the commit index that it has noted.
func Open(opts Options) (*Store, error) { return open(opts, replog.Open, openOptions{}) }

// OpenSnapshot opens the files of a checkpoint as a store. If they have no log yet, an empty one is made
// that starts at the position that Pebble holds; the entries up to the checkpoint's end are to follow. That one's index is to, and the
// checksum of its body sum, nil if it isn't known.
func OpenSnapshot(opts Options, to uint64, sum *uint32) (*Store, error) {
	if err := opts.FS.MkdirAll(opts.FS.PathJoin(opts.Dir, logDir), 0o755); err != nil {
		return nil, fmt.Errorf("open snapshot: %w", err)
	}
	if err := diskfile.SyncDir(opts.FS, opts.Dir); err != nil {
		return nil, fmt.Errorf("open snapshot: %w", err)
	}
	return open(opts, nil, openOptions{to: to, sum: sum})
}

// newStore makes the parts of a store that need no files.
func newStore(opts Options) *Store {
	if opts.Yield == nil {
		opts.Yield = runtime.Gosched
	}
	s := &Store{opts: opts, syncWake: newSignal()}
	s.sweeper.wake, s.removed.wake = newSignal(), newSignal()
	s.flusher.wake, s.flusher.done, s.flusher.sem = newSignal(), newSignal(), make(chan struct{}, 1)
	s.committer.admission = make(chan struct{}, 1)
	s.buffers.memory = writebuffer.NewMemory(opts.WriteBufferBytes)
	s.buffers.list.Store(&writeBuffers{{Buffer: s.buffers.memory.New(0)}})
	s.rowCache = rowcache.New(opts.RowCacheBytes/32*21, opts.RowCacheBytes/4)
	s.ranks.limit, s.tombstones.limit = opts.RowCacheBytes/64, int64(opts.RowCacheBytes/64)
	s.filter.limit, s.filter.rowsMin, s.filter.full = int64(opts.RowCacheBytes/16), filterRowsMin, newSignal()
	s.committer.idle.L = &s.committer.mu
	s.applied.Store(&Applied{})
	s.flusher.position.Store(&Applied{})
	s.disk.free.Store(math.MaxUint64)
	return s
}

// openOptions is what is known of the files that are opened.
type openOptions struct {
	create    bool    // Pebble's are to be made
	replayAll bool    // all of the log is replayed, also what isn't known to be committed
	to        uint64  // the last entry of the checkpoint that they are from
	sum       *uint32 // the checksum of its body; nil: not known
}

func open(opts Options, openLog func(replog.Options) (*replog.Log, error), what openOptions) (*Store, error) {
	s := newStore(opts)
	s.lsm.create = what.create
	err := s.openFiles(openLog, what)
	if err == nil {
		err = s.dirs.open(opts.FS, opts.Dir)
	}
	if err != nil {
		err = errors.Join(err, s.dirs.close(), s.closeFiles())
		return nil, fmt.Errorf("open store %s: %w", opts.Dir, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.life.ctx, s.life.cancel = ctx, cancel
	s.life.workers.Go(func() { s.syncLoop(ctx) })
	s.life.workers.Go(func() { s.retireLoop(ctx) })
	s.life.workers.Go(func() { s.flushLoop(ctx) })
	s.life.workers.Go(func() { s.sweepLoop(ctx) })
	s.life.workers.Go(func() { s.reclaimLoop(ctx) })
	s.life.workers.Go(func() { s.filterLoop(ctx) })
	return s, nil
}

// openFiles opens the log, then Pebble: opening a log fsyncs it, and Pebble makes durable what a killed
// process had only written. A snapshot's log begins where its Pebble says.
func (s *Store) openFiles(openLog func(replog.Options) (*replog.Log, error), what openOptions) (err error) {
	fs := s.newLogFirstFS()
	if openLog != nil {
		if s.log, err = openLog(s.opts.log()); err != nil {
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
	if openLog == nil {
		st := s.applied.Load()
		start := replog.Start{History: st.History, Epoch: st.Epoch, Index: st.Index}
		if st.Index == what.to {
			start.Sum = what.sum
		}
		s.log, err = replog.OpenOrCreate(s.opts.log(), start)
		if err != nil {
			return err
		}
		fs.log.Store(s.log)
	}
	if err := s.replay(what.replayAll); err != nil || s.applied.Load().Index == 0 {
		return err
	}
	if _, err := s.db.AsyncFlush(); err != nil { // upon which Pebble looks again at how many compactions it may run
		return fmt.Errorf("flush: %w", err)
	}
	return nil
}

// loadSystemRows reads the position and what else the node keeps about its keyspaces.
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
		return fmt.Errorf("%w: system row %x", ErrDamage, key)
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
			return fmt.Errorf("%w: counters row %x", ErrDamage, key)
		}
	default:
		s.observeSystem(k, value, true)
	}
	return nil
}

// replay applies what the log holds beyond the position, up to its commit index or whole. Files of the first release may hold some of it already; effects
// are physical, so applying them again changes nothing.
func (s *Store) replay(whole bool) error {
	from := s.applied.Load().Index
	st := s.log.State()
	if st.Last < from {
		return fmt.Errorf("%w: the store holds entry %d, its log ends at %d", ErrDamage, from, st.Last)
	}
	s.log.Commit(from) // whose note a power cut may have taken
	to := min(st.Committed, st.Last)
	if whole {
		to = st.Last
	}
	s.log.Opened()
	if to <= from {
		return nil
	}
	r, err := s.log.NewReader(from + 1)
	if err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	began := s.opts.Now()
	ctx, done := s.lsm.replay.begin()
	defer done()
	if err := s.ApplyTo(ctx, r, to); err != nil {
		return fmt.Errorf("replay: %w", cmp.Or(context.Cause(ctx), err))
	}
	s.opts.Logger.Info("replayed the log", "from", from+1, "to", to, "last_index", st.Last, "took", s.opts.Now().Sub(began))
	return nil
}

// Applied returns the last entry whose effects the store shows.
func (s *Store) Applied() Applied { return *s.applied.Load() }

// WaitApplied returns once the store shows the entry of that index.
func (s *Store) WaitApplied(ctx context.Context, index uint64) error {
	for {
		advanced := s.appliedSignal.subscribe()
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

// Total sums the counters of all namespaces.
func (s *Store) Total() Counters {
	var sum Counters
	s.namespaces.Range(func(_, n any) bool {
		sum.merge(n.(*Namespace).Counters())
		return true
	})
	return sum
}

// Metrics returns Pebble's own.
func (s *Store) Metrics() *pebble.Metrics { return s.db.Metrics() }

// Dir returns the store's directory.
func (s *Store) Dir() string { return s.opts.Dir }

// DiskFull says whether writes are refused for want of space, but for those that free some.
func (s *Store) DiskFull() bool { return s.disk.full.Load() }
