package store

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store/internal/disk/compaction"
	"github.com/atolldb/atoll/datanode/store/internal/disk/pebblecheck"
	"github.com/cockroachdb/pebble/v2"
)

const (
	// memTableBytes is tiny because Pebble's memtable stays empty: all rows are ingested as sstables.
	memTableBytes   = 64 << 10
	sublevelsMax    = 22 // At this many L0 sublevels, flushes wait for compactions.
	errorLogSeconds = 10 // Minimum time between two log messages about background errors.
)

// The MANIFEST records the first and last key of every new sstable, so long keys make it grow fast. It is rewritten at
// 1/manifestShare of the disk reserve, within these bounds. The upper one is Pebble's default.
const (
	manifestShare    = 32
	manifestBytesMin = 64 << 10
	manifestBytesMax = 128 << 20
)

// blockBytes is the size of an sstable's data blocks before compression. A point read that misses the caches reads one block.
// It is not part of the table format: tables with other block sizes stay readable, and keep their size until they are compacted.
const blockBytes = 4 << 10

// pebbleFormat is the format version of Pebble's files, unchanged since the first release. Pebble upgrades a store to
// this version when it opens the store, and a full sync may send the files to nodes that run an older release. Raising
// the number is therefore a migration, and must never happen as a side effect of updating the library.
const pebbleFormat pebble.FormatMajorVersion = 24

// pebbleState holds the settings with which Pebble is opened, and the state that flushes need to write sstables for it.
type pebbleState struct {
	create  bool                                // Pebble's files don't exist yet.
	offline bool                                // The store is only inspected, so Pebble must not compact.
	open    func(*logFirstFS) (database, error) // Calls openDatabase with the caches of the Options.

	// Set by openPebble.
	manifest *pebblecheck.ManifestSyncs
	fs       *logFirstFS
	opened   atomic.Bool

	lastErrorLog atomic.Int64 // When onBackgroundError last logged, in Unix seconds.
	replay       replayCanceler
	compactions  compactionLimits
}

func (s *Store) newLogFirstFS() *logFirstFS {
	return &logFirstFS{
		FS: s.opts.FS, dir: s.opts.FS.PathJoin(s.opts.Dir, pebbleDir), fatal: func(err error) { _ = s.fatal(err) },
		yield:  work.ThrottleYields(s.opts.Yield, yieldSkipRatio),
		reader: s.reads.files,
		blocks: s.reads.mapped.blocks,
		guard:  &s.disk.held.guard,
		// Retrying a compaction is futile if the data is corrupt or the directory is gone.
		permanentFailure: func() bool {
			return (s.FirstCorruption() != nil || s.CheckFilesPresent() != nil) && !s.life.closing.Load()
		},
	}
}

func (s *Store) openPebble(fs *logFirstFS) error {
	syncs, err := pebblecheck.ReadManifestSyncs(s.opts.FS, s.opts.Dir)
	if err != nil {
		return err
	}
	if err := pebblecheck.CheckManifest(fs, fs.dir, syncs); err != nil {
		return err
	}
	s.lsm.manifest = syncs
	fs.manifest = syncs
	db, err := s.lsm.open(fs)
	if err != nil {
		return err
	}
	s.db = db
	s.lsm.fs = fs
	s.lsm.opened.Store(true)
	return nil
}

// openDatabase opens Pebble for s. As a method, it would make the types of the caches part of Store (see pebble_interfaces.go).
func openDatabase(s *Store, fs *logFirstFS, blocks *pebble.Cache, files *pebble.FileCache) (database, error) {
	o := &pebble.Options{
		FS:         fs,
		Comparer:   comparer(),
		Cache:      blocks,
		FileCache:  files,
		DisableWAL: true,
		// Fail if an existing store has lost the file that names its MANIFEST. Pebble would otherwise start an empty
		// database and delete all sstables.
		ErrorIfNotExists:            !s.lsm.create,
		DisableAutomaticCompactions: s.lsm.offline,
		FormatMajorVersion:          pebbleFormat,
		MemTableSize:                memTableBytes,
		L0CompactionThreshold:       12,          // Pebble compacts at half as many sublevels.
		L0StopWritesThreshold:       math.MaxInt, // Disabled, because awaitL0Room provides the backpressure.
		LBaseMaxBytes:               256 << 20,
		MaxOpenFiles:                4096,
		CompactionConcurrencyRange:  s.compactionConcurrency,
		Logger:                      pebbleLogger{s.opts.Logger, fs.fatal},
		BlockPropertyCollectors:     []func() pebble.BlockPropertyCollector{func() pebble.BlockPropertyCollector { return &yielder{yield: fs.yield} }},
	}
	// The rows of a collection's members share one key prefix. By default Pebble would treat all but the first of these
	// rows as old MVCC versions that are rarely read, and store their values in separate blocks.
	o.Experimental.SpanPolicyFunc = func([]byte) (pebble.SpanPolicy, []byte, error) {
		return pebble.SpanPolicy{DisableValueSeparationBySuffix: true}, nil, nil
	}
	o.EventListener = &pebble.EventListener{
		BackgroundError: func(err error) {
			s.onBackgroundError(err)
			fs.pause.Store(true)
		},
		DataCorruption:  s.onCorruption,
		CompactionBegin: fs.guard.Begin,
		TableCreated:    fs.guard.TableCreated,
		CompactionEnd: func(info pebble.CompactionInfo) {
			fs.guard.End(info)
			s.disk.readers.countReplaced(info)
			s.disk.wake.notify()
		},
	}
	for i := range o.Levels {
		o.Levels[i].BlockSize = blockBytes
		o.Levels[i].FilterPolicy = bloomPolicy
	}
	// The first size is for L0, and the others count from the base level. With the default of 4 MiB there, a compaction of large
	// values spends a third of its time in the fsyncs of its sstables. One compaction may rewrite ten times the size, so more
	// than 8 MiB would not fit into the default disk reserve. A store with a small reserve and small write buffers gets smaller sstables.
	size := int64(8 << 20)
	if s.opts.ReserveBytes > 0 {
		size = min(size, max(int64(s.opts.ReserveBytes/32), int64(s.opts.WriteBufferBytes/8)))
	}
	if s.opts.ReserveBytes > 0 {
		o.MaxManifestFileSize = min(max(int64(s.opts.ReserveBytes/manifestShare), manifestBytesMin), manifestBytesMax)
	}
	o.TargetFileSizes = [...]int64{size / 4, size, size, 2 * size, 4 * size, 8 * size, 16 * size}
	o.EnsureDefaults()
	db, err := pebble.Open(fs.dir, o)
	if err != nil {
		return nil, fmt.Errorf("open pebble (this program reads formats up to %s): %w", pebbleFormat, err)
	}
	tableOptions := o.MakeWriterOptions(0, db.TableFormat())
	tableOptions.DisableValueBlocks = true // This matches the span policy above.
	return &pebbleDB{DB: db, tableOptions: tableOptions}, nil
}

// onBackgroundError reports the failure of a flush or compaction that will be retried. It logs at most one message every
// errorLogSeconds.
func (s *Store) onBackgroundError(err error) {
	if errors.Is(err, compaction.ErrHeld) {
		s.logSkippedCompaction()
		return
	}
	s.lsm.replay.cancelIfDiskStaysFull(err)
	if now, last := s.opts.Now().Unix(), s.lsm.lastErrorLog.Load(); now-last >= errorLogSeconds && s.lsm.lastErrorLog.CompareAndSwap(last, now) {
		s.opts.Logger.Error("flush or compaction failed; retrying", "err", err.Error())
	}
}
