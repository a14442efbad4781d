package store

import (
	"fmt"
	"math"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store/internal/pebblecheck"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
)

const (
	// memTableBytes is next to nothing: rows come as tables, and Pebble's memtable stays empty.
	memTableBytes   = 64 << 10
	sublevelsMax    = 22 // of level 0; then write buffers wait for compactions
	errorLogSeconds = 10 // seconds between two words about an error that goes on
)

const blockBytes = 16 << 10 // of tables

// pebbleFormat is the format of Pebble's files, as the first release writes them. Pebble raises a store to this number when it opens the store, and a full
// sync sends the files to nodes of earlier programs. So a higher number is a migration, and must never come with an update of the library.
const pebbleFormat pebble.FormatMajorVersion = 24

// pebbleState is how Pebble is opened, and what flushes need to write its files.
type pebbleState struct {
	create  bool // Pebble's files don't exist yet.
	offline bool // The store is only inspected, so Pebble must not compact.

	// Set by openPebble.
	manifest     *pebblecheck.ManifestSyncs
	fs           *logFirstFS
	tableOptions sstable.WriterOptions
	opened       atomic.Bool

	lastErrorLog atomic.Int64 // When backgroundError last logged, in Unix seconds.
	replay       replayCanceler
}

func (s *Store) newLogFirstFS() *logFirstFS {
	return &logFirstFS{
		FS: s.opts.FS, dir: s.opts.FS.PathJoin(s.opts.Dir, pebbleDir), fatal: func(err error) { _ = s.fatal(err) }, yield: s.opts.Yield,
		permanentFailure: func() bool { return (s.Damaged() != nil || s.Lost() != nil) && !s.life.closing.Load() }, // a compaction of what is damaged, or into no directory
	}
}

func (s *Store) openPebble(fs *logFirstFS) error {
	notes, err := pebblecheck.ReadManifestSyncs(s.opts.FS, s.opts.Dir)
	if err != nil {
		return err
	}
	if err := pebblecheck.CheckManifest(fs, fs.dir, notes); err != nil {
		return err
	}
	s.lsm.manifest, fs.manifest = notes, notes
	o := &pebble.Options{
		FS:                          fs,
		Comparer:                    comparer(),
		Cache:                       s.opts.BlockCache,
		DisableWAL:                  true,
		ErrorIfNotExists:            !s.lsm.create, // else a lost marker would make it remove all rows
		DisableAutomaticCompactions: s.lsm.offline,
		FormatMajorVersion:          pebbleFormat,
		MemTableSize:                memTableBytes,
		L0CompactionThreshold:       8,
		L0StopWritesThreshold:       math.MaxInt, // see awaitL0Room
		LBaseMaxBytes:               256 << 20,
		MaxOpenFiles:                4096,
		CompactionConcurrencyRange:  s.lsm.compactionConcurrency,
		Logger:                      pebbleLogger{s.opts.Logger, fs.fatal},
		BlockPropertyCollectors:     []func() pebble.BlockPropertyCollector{func() pebble.BlockPropertyCollector { return &yielder{yield: fs.yield} }},
	}
	// Rows of one collection have a prefix in common. Pebble would take all but the first for old versions that nobody reads, and keep
	// their values apart.
	o.Experimental.SpanPolicyFunc = func([]byte) (pebble.SpanPolicy, []byte, error) {
		return pebble.SpanPolicy{DisableValueSeparationBySuffix: true}, nil, nil
	}
	o.EventListener = &pebble.EventListener{BackgroundError: func(err error) {
		s.backgroundError(err)
		fs.pause.Store(true)
	}, DataCorruption: s.onCorruption}
	for i := range o.Levels {
		o.Levels[i].BlockSize = blockBytes
		o.Levels[i].FilterPolicy = bloomPolicy
	}
	o.EnsureDefaults()
	db, err := pebble.Open(fs.dir, o)
	if err != nil {
		return fmt.Errorf("open pebble, of formats up to %s: %w", pebbleFormat, err)
	}
	s.db, s.lsm.fs = db, fs
	s.lsm.tableOptions = o.MakeWriterOptions(0, db.TableFormat())
	s.lsm.tableOptions.DisableValueBlocks = true // as by the span policy
	s.lsm.opened.Store(true)
	return nil
}

// backgroundError is told why a hand-over or a compaction has failed that is tried again.
func (s *Store) backgroundError(err error) {
	s.lsm.replay.noteError(err)
	if now, last := s.opts.Now().Unix(), s.lsm.lastErrorLog.Load(); now-last >= errorLogSeconds && s.lsm.lastErrorLog.CompareAndSwap(last, now) {
		s.opts.Logger.Error("write tables; trying again", "err", err.Error())
	}
}

// compactionConcurrency bounds Pebble's concurrent compactions: none while it opens, since Open waits for those
// that it has begun, and a full sync or a restart would wait for a rewrite of level 0.
func (p *pebbleState) compactionConcurrency() (low, high int) {
	if !p.opened.Load() {
		return 0, 1 // an upper bound of 0 makes Pebble divide by it
	}
	return 1, 2
}
