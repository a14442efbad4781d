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
	"github.com/atolldb/atoll/datanode/store/internal/cache/blockmap"
	"github.com/atolldb/atoll/datanode/store/internal/disk/compaction"
	"github.com/atolldb/atoll/datanode/store/internal/disk/diskread"
	"github.com/atolldb/atoll/datanode/store/internal/disk/pebblecheck"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// bloomPolicy uses 10 bits per key, so about 1% of the lookups of missing keys read a data block.
const bloomPolicy = bloom.FilterPolicy(10)

// logFirstFS is the filesystem that Pebble uses. It fsyncs the log before every fsync of a Pebble file or directory, so that no
// write becomes durable in Pebble before its log entry does. Otherwise a power failure could leave Pebble ahead of the
// log, and log indexes would be reused for different entries.
//
// New sstables are exempt, because a flush or compaction would wait for the latest writes once for each of its files. Their
// rows count only when the MANIFEST lists them, and Pebble fsyncs the directory before it writes that record.
type logFirstFS struct {
	vfs.FS
	log    atomic.Pointer[replog.Log] // Nil while OpenSnapshot hasn't created the log yet.
	fatal  func(error)
	yield  func()
	reader *diskread.Reader
	blocks *blockmap.Map
	guard  *compaction.Guard

	dir      string                     // Pebble's directory. Checkpoints are written to other directories.
	manifest *pebblecheck.ManifestSyncs // Set before Pebble is opened.
	// pause delays the next Create. Pebble retries a failed compaction immediately, and would otherwise spin on a CPU
	// core while the disk is full.
	pause atomic.Bool
	// permanentFailure reports whether retrying a flush or compaction is sure to fail again. The pause before the retry
	// then lasts up to longPause.
	permanentFailure func() bool
}

const (
	retryPause = 50 * time.Millisecond
	longPause  = 10 * time.Second
)

// backOff sleeps before a failed flush or compaction is retried. It returns an error only if ctx is done.
func (f *logFirstFS) backOff(ctx context.Context) error {
	for began := time.Now(); ; {
		if !retry.Sleep(ctx, retryPause) {
			return ctx.Err()
		}
		if !f.permanentFailure() || time.Since(began) >= longPause {
			return nil
		}
	}
}

// Create implements vfs.FS.
func (f *logFirstFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if f.pause.Swap(false) {
		_ = f.backOff(context.Background())
	}
	if err := f.syncDirBeforeMarker(name); err != nil {
		return nil, err
	}
	file, err := f.FS.Create(name, c)
	if number, ok := pebblecheck.ManifestNumber(f.PathBase(name)); ok && err == nil && f.PathDir(name) == f.dir {
		return &manifestFile{logFirstFile{File: file, fs: f}, number, 0}, nil
	}
	if err == nil && strings.HasSuffix(name, ".sst") && f.PathDir(name) == f.dir {
		return f.wrapTable(file, name), nil
	}
	return f.wrap(file, err)
}

// Remove implements vfs.FS.
func (f *logFirstFS) Remove(name string) error {
	if err := f.syncDirBeforeMarker(name); err != nil {
		return err
	}
	err := f.FS.Remove(name)
	if isNewTable(name) && oserror.IsNotExist(err) { // Link has already renamed the file.
		return nil
	}
	return err
}

// Link implements vfs.FS. Pebble ingests an sstable by linking it and then removing the old name. A rename does both,
// and also works on filesystems without hard links. In addition, Link in Pebble's in-memory filesystem can deadlock
// with the simulated power failures in the tests.
func (f *logFirstFS) Link(oldname, newname string) error {
	if isNewTable(oldname) {
		return f.Rename(oldname, newname)
	}
	return f.FS.Link(oldname, newname)
}

// syncDirBeforeMarker fsyncs the directory before one of Pebble's marker files is created or removed. Pebble creates a
// MANIFEST, creates the marker that names it, and removes the old marker, all before a single fsync of the directory.
// That relies on the filesystem preserving their order across a power failure, which POSIX doesn't guarantee.
func (f *logFirstFS) syncDirBeforeMarker(name string) error {
	if !strings.HasPrefix(f.PathBase(name), "marker.") {
		return nil
	}
	dir, err := f.OpenDir(f.PathDir(name))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// OpenDir implements vfs.FS. Directories are wrapped too, because a directory's fsync is what makes a new file durable.
// Its failure must be fatal, whereas Pebble would retry it.
func (f *logFirstFS) OpenDir(name string) (vfs.File, error) {
	return f.wrap(f.FS.OpenDir(name))
}

// Open implements vfs.FS. Pebble opens an sstable with RandomReadsOption. It opens it once more, with SequentialReadsOption,
// for long sequential reads, such as a compaction or a command's long scan. These reads yield the CPU regularly.
func (f *logFirstFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name, opts...)
	switch {
	case err != nil:
		return nil, err
	case slices.Contains(opts, vfs.RandomReadsOption):
		file = f.reader.Wrap(file)
		if number, ok := tableNumber(f.PathBase(name)); ok && f.PathDir(name) == f.dir {
			file = f.blocks.Share(number, file)
		}
	case slices.Contains(opts, vfs.SequentialReadsOption):
		return &yieldingReader{File: &readAheadFile{File: file}, yield: f.yield}, nil
	}
	return file, nil
}

// OpenReadWrite implements vfs.FS.
func (f *logFirstFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return f.wrap(f.FS.OpenReadWrite(name, c, opts...))
}

// ReuseForWrite implements vfs.FS.
func (f *logFirstFS) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.wrap(f.FS.ReuseForWrite(oldname, newname, c))
}

// Pebble is told 1/reportedFreeShare of the free space.
const reportedFreeShare = 4

// GetDiskUsage implements vfs.FS. It understates the free space, because Pebble extends a compaction to half of what it is told.
func (f *logFirstFS) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	usage, err := f.FS.GetDiskUsage(path)
	usage.AvailBytes /= reportedFreeShare
	return usage, err
}

// Unwrap implements vfs.FS.
func (f *logFirstFS) Unwrap() vfs.FS { return f.FS }

func (f *logFirstFS) wrap(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &logFirstFile{File: file, fs: f}, nil
}

func (f *logFirstFS) wrapTable(file vfs.File, path string) vfs.File {
	return &tableFile{logFirstFile: logFirstFile{File: file, fs: f}, output: f.guard.NewOutput(path)}
}

// syncLogThen fsyncs the log and then calls sync. A failure of either is fatal.
func (f *logFirstFS) syncLogThen(sync func() error) (err error) {
	if l := f.log.Load(); l != nil {
		err = l.Sync()
		if err == nil {
			err = l.PersistSyncWatermark()
		}
	}
	if err == nil {
		err = sync()
	}
	return f.checkSync(err)
}

// checkSync returns the result of an fsync. A failure is fatal, because the contents of the disk are then unknown.
func (f *logFirstFS) checkSync(err error) error {
	if err != nil {
		f.fatal(fmt.Errorf("fsync: %w", err))
	}
	return err
}

// logFirstFile is a file whose Sync and SyncData fsync the log first.
type logFirstFile struct {
	vfs.File
	fs        *logFirstFS
	unyielded int // Bytes written since the last yield.
}

// Write implements vfs.File. It yields the CPU once per yieldBytes, so that flushes and compactions don't delay clients.
// Yielding after each block would starve them, because every runnable goroutine runs first.
func (f *logFirstFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	f.unyielded += n
	if f.unyielded >= yieldBytes {
		f.unyielded = 0
		f.fs.yield()
	}
	return n, err
}

// Sync implements vfs.File.
func (f *logFirstFile) Sync() error { return f.fs.syncLogThen(f.File.Sync) }

// SyncData implements vfs.File.
func (f *logFirstFile) SyncData() error { return f.fs.syncLogThen(f.File.SyncData) }

// pebbleLogger forwards Pebble's log messages to slog. Pebble calls Fatalf when it can't continue, so Fatalf ends the
// process through fatal.
type pebbleLogger struct {
	log   *slog.Logger
	fatal func(error)
}

// Infof implements pebble.Logger.
func (l pebbleLogger) Infof(format string, args ...any) {
	if !l.log.Enabled(context.Background(), slog.LevelDebug) {
		return
	}
	l.log.Debug(fmt.Sprintf(format, args...), "from", "pebble")
}

// Errorf implements pebble.Logger.
func (l pebbleLogger) Errorf(format string, args ...any) {
	l.log.Error(fmt.Sprintf(format, args...), "from", "pebble")
}

// Fatalf implements pebble.Logger.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	l.fatal(fmt.Errorf("pebble: "+format, args...))
}

// manifestFile is the MANIFEST that Pebble is writing. It records the file's size after each fsync. It needs no lock,
// because Pebble serializes the writes and fsyncs of the MANIFEST.
type manifestFile struct {
	logFirstFile
	number, size uint64
}

// Write implements vfs.File.
func (f *manifestFile) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	f.size += uint64(n)
	return n, err
}

// Sync implements vfs.File.
func (f *manifestFile) Sync() error { return f.syncAndRecord(f.File.Sync) }

// SyncData implements vfs.File.
func (f *manifestFile) SyncData() error { return f.syncAndRecord(f.File.SyncData) }

func (f *manifestFile) syncAndRecord(sync func() error) error {
	return f.fs.syncLogThen(func() error {
		if err := sync(); err != nil {
			return err
		}
		return f.fs.manifest.Record(f.number, f.size)
	})
}
