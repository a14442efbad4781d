package store

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/pebblecheck"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// bloomPolicy has 10 bits a key: about one read in a hundred of an absent key touches a block.
const bloomPolicy = bloom.FilterPolicy(10)

// logFirstFS fsyncs the log before any of Pebble's files is fsynced: no effect becomes durable in
// Pebble before its entry is in the log. Otherwise a power cut could leave the store ahead of the log,
// and indexes would be used twice.
type logFirstFS struct {
	vfs.FS
	log   atomic.Pointer[replog.Log] // nil while the log of a snapshot is not made yet
	fatal func(error)
	yield func()

	dir      string                     // Pebble's; a checkpoint's files are in others
	manifest *pebblecheck.ManifestSyncs // set before Pebble opens
	// pause makes the next file wait for a moment: after a failed compaction Pebble tries again at once, and
	// would burn a core while the disk is full.
	pause atomic.Bool
	// permanentFailure says that what failed will fail again: the pause is then a long one.
	permanentFailure func() bool
}

const (
	retryPause = 50 * time.Millisecond
	longPause  = 10 * time.Second
)

// wait is the pause after a failure. Its error is the context's.
func (f *logFirstFS) wait(ctx context.Context) error {
	for began := time.Now(); ; {
		if !retry.Sleep(ctx, retryPause) {
			return ctx.Err()
		}
		if !f.permanentFailure() || time.Since(began) >= longPause {
			return nil
		}
	}
}

// Create is vfs.FS.
func (f *logFirstFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if f.pause.Swap(false) {
		_ = f.wait(context.Background())
	}
	if err := f.beforeMarker(name); err != nil {
		return nil, err
	}
	file, err := f.FS.Create(name, c)
	if number, ok := pebblecheck.ManifestNumber(f.PathBase(name)); ok && err == nil && f.PathDir(name) == f.dir {
		return &manifestFile{logFirstFile{file, f}, number, 0}, nil
	}
	return f.wrap(file, err)
}

// Remove is vfs.FS.
func (f *logFirstFS) Remove(name string) error {
	if err := f.beforeMarker(name); err != nil {
		return err
	}
	err := f.FS.Remove(name)
	if isNewTable(name) && oserror.IsNotExist(err) { // Link has moved it
		return nil
	}
	return err
}

// Link is vfs.FS. Pebble takes a table in by a link, and removes the old name then. A rename does both, also on a filesystem without hard links. (And the link of
// Pebble's filesystem in memory deadlocks with a power cut of the tests.)
func (f *logFirstFS) Link(oldname, newname string) error {
	if isNewTable(oldname) {
		return f.Rename(oldname, newname)
	}
	return f.FS.Link(oldname, newname)
}

// beforeMarker fsyncs the directory before a marker file comes or goes. Pebble makes a MANIFEST and the
// marker that names it, and removes the old marker, before one fsync of their directory: it trusts the
// filesystem to keep that order over a power cut, which POSIX doesn't promise.
func (f *logFirstFS) beforeMarker(name string) error {
	if !strings.HasPrefix(f.PathBase(name), "marker.") {
		return nil
	}
	dir, err := f.OpenDir(f.PathDir(name))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// OpenDir is vfs.FS. Pebble makes a file known by the fsync of its directory, and would try again when that
// has failed.
func (f *logFirstFS) OpenDir(name string) (vfs.File, error) {
	return f.wrap(f.FS.OpenDir(name))
}

// Open is vfs.FS. Pebble opens a table anew to read on and on in it, as a compaction does, or a command's long walk.
func (f *logFirstFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name, opts...)
	if err != nil || !slices.Contains(opts, vfs.SequentialReadsOption) {
		return file, err
	}
	return &yieldingReader{File: file, yield: f.yield}, nil
}

// OpenReadWrite is vfs.FS.
func (f *logFirstFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return f.wrap(f.FS.OpenReadWrite(name, c, opts...))
}

// ReuseForWrite is vfs.FS.
func (f *logFirstFS) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.wrap(f.FS.ReuseForWrite(oldname, newname, c))
}

// Unwrap is vfs.FS.
func (f *logFirstFS) Unwrap() vfs.FS { return f.FS }

func (f *logFirstFS) wrap(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &logFirstFile{File: file, fs: f}, nil
}

// newLogFirstFS ends the process when an fsync fails, since nobody can say then what the disk holds.
func (f *logFirstFS) logFirst(sync func() error) (err error) {
	if l := f.log.Load(); l != nil {
		if err = l.Sync(); err == nil {
			err = l.NoteSynced()
		}
	}
	if err == nil {
		err = sync()
	}
	if err != nil {
		f.fatal(fmt.Errorf("fsync: %w", err))
	}
	return err
}

// logFirstFile leaves SyncTo alone: it only spreads the writing of an sstable, and rows of an sstable
// are durable once it is named by a MANIFEST, whose fsync comes here.
type logFirstFile struct {
	vfs.File
	fs *logFirstFS
}

// Write is vfs.File. Hand-overs and compactions write block after block, and let go of the processor after each.
func (f *logFirstFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	f.fs.yield()
	return n, err
}

// Sync is vfs.File.
func (f *logFirstFile) Sync() error { return f.fs.logFirst(f.File.Sync) }

// SyncData is vfs.File.
func (f *logFirstFile) SyncData() error { return f.fs.logFirst(f.File.SyncData) }

// yieldBytes of a table are written between two calls of Options.Yield.
const yieldBytes = 64 << 10

// yieldReads blocks are read between two calls of Options.Yield.
const yieldReads = 16

// yieldingReader lets go of the processor after every few blocks. A compaction of removed rows writes nothing for many milliseconds.
type yieldingReader struct {
	vfs.File
	yield func()
	reads atomic.Uint32
}

// ReadAt is vfs.File.
func (f *yieldingReader) ReadAt(p []byte, offset int64) (int, error) {
	if f.reads.Add(1)%yieldReads == 0 {
		f.yield()
	}
	return f.File.ReadAt(p, offset)
}

// yielder has hand-overs and compactions let go of the processor after every few blocks that they have filled; another goroutine writes
// them. They are many milliseconds of work between two waits. It collects nothing.
type yielder struct {
	yield  func()
	blocks int
}

// Name is pebble.BlockPropertyCollector, as are the others.
func (*yielder) Name() string { return "atoll.yielder" }

// AddPointKey does nothing.
func (*yielder) AddPointKey(pebble.InternalKey, []byte) error { return nil }

// AddRangeKeys does nothing.
func (*yielder) AddRangeKeys(sstable.Span) error { return nil }

// AddCollectedWithSuffixReplacement is never called: keys have no suffixes.
func (*yielder) AddCollectedWithSuffixReplacement(_, _, _ []byte) error { return errors.ErrUnsupported }

// SupportsSuffixReplacement says no.
func (*yielder) SupportsSuffixReplacement() bool { return false }

// FinishDataBlock lets go of the processor.
func (y *yielder) FinishDataBlock(buf []byte) ([]byte, error) {
	if y.blocks++; y.blocks%(yieldBytes/blockBytes) == 0 {
		y.yield()
	}
	return buf, nil
}

// AddPrevDataBlockToIndexBlock does nothing.
func (*yielder) AddPrevDataBlockToIndexBlock() {}

// FinishIndexBlock adds nothing.
func (*yielder) FinishIndexBlock(buf []byte) ([]byte, error) { return buf, nil }

// FinishTable adds nothing.
func (*yielder) FinishTable(buf []byte) ([]byte, error) { return buf, nil }

// pebbleLogger hands Pebble's words to slog. Pebble says Fatalf where it can't go on.
type pebbleLogger struct {
	log   *slog.Logger
	fatal func(error)
}

// Infof is pebble.Logger.
func (l pebbleLogger) Infof(format string, args ...any) {
	if !l.log.Enabled(context.Background(), slog.LevelDebug) {
		return
	}
	l.log.Debug(fmt.Sprintf(format, args...), "from", "pebble")
}

// Errorf is pebble.Logger.
func (l pebbleLogger) Errorf(format string, args ...any) {
	l.log.Error(fmt.Sprintf(format, args...), "from", "pebble")
}

// Fatalf is pebble.Logger.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	l.fatal(fmt.Errorf("pebble: "+format, args...))
}

var _ pebble.Logger = pebbleLogger{}

// manifestFile is the MANIFEST being written. Pebble holds a lock while it writes or fsyncs it.
type manifestFile struct {
	logFirstFile
	number, size uint64
}

// Write is vfs.File.
func (f *manifestFile) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	f.size += uint64(n)
	return n, err
}

// Sync is vfs.File.
func (f *manifestFile) Sync() error { return f.syncAndRecord(f.File.Sync) }

// SyncData is vfs.File.
func (f *manifestFile) SyncData() error { return f.syncAndRecord(f.File.SyncData) }

func (f *manifestFile) syncAndRecord(sync func() error) error {
	return f.fs.logFirst(func() error {
		if err := sync(); err != nil {
			return err
		}
		return f.fs.manifest.Record(f.number, f.size)
	})
}
