// Package diskread reads blocks of sstables so that a read that waits for the disk costs little and delays no other
// goroutine.
//
// The simple way is pread. But a goroutine that blocks in a system call keeps its P (Go scheduler processor) until the
// runtime notices, which takes up to 10 ms. On two processors, two reads then stop the whole server, and the disk sees
// only a few reads at a time. A read that misses the page cache also makes the kernel allocate pages, and reclaim others,
// which takes more CPU time than the rest of a command. So on Linux a Reader has two modes:
//
//   - Buffered, while the page cache can hold a useful part of the data. A read first tries the page cache alone. If it
//     has to wait, it gives its P to another thread first.
//   - Direct, otherwise. Reads bypass the page cache (O_DIRECT) and are asynchronous: the goroutine parks, the reads of
//     several goroutines are submitted with one system call, and one thread waits for all of them. Blocks are then not
//     cached twice, and point reads don't evict the program's own code from the page cache.
//
// Where the kernel, the sandbox or the filesystem doesn't support a mode, the Reader falls back to the simpler one, and
// finally to pread. The mode never changes the result of a read.
package diskread

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// slowRead is the duration above which a plain pread is assumed to have waited for the disk.
	slowRead = 100 * time.Microsecond
	// activeFor is how long RecentlyWaitedForDisk stays true after a read has waited for the disk.
	activeFor = time.Second
)

// Reader reads the files that Wrap returns. It is safe for concurrent use.
type Reader struct {
	log     *slog.Logger
	native  bool // The files are those of the operating system, and their descriptors may be used directly.
	now     func() time.Time
	started time.Time

	wantDirect   atomic.Bool
	reads, waits atomic.Uint64
	completed    atomic.Uint64 // The highest number, as counted by reads, of a read that has ended.
	activeUntil  atomic.Int64  // In nanoseconds since started, or 0 once that time has passed.
	direct       directReader
}

// New returns a Reader in buffered mode for the files of fs. If fs is not vfs.Default, every read goes through the file's
// own ReadAt.
func New(fs vfs.FS, now func() time.Time, log *slog.Logger) *Reader {
	return &Reader{log: log, native: fs == vfs.Default, now: now, started: now()}
}

// Wrap returns a file that reads f through the Reader. f must be read-only, and must not be used afterwards.
func (r *Reader) Wrap(f vfs.File) vfs.File {
	plain := plainFile{File: f, reader: r}
	if r.native {
		return newNativeFile(plain)
	}
	return &plain
}

// SetDirect chooses between direct and buffered mode. A file that has been read directly stays direct until it is closed.
func (r *Reader) SetDirect(direct bool) { r.wantDirect.Store(direct) }

// Reads returns a number that grows with every read, whether or not it waits for the disk.
func (r *Reader) Reads() uint64 { return r.reads.Load() }

// CompletedSince reports whether a read has both begun and ended since Reads returned mark.
func (r *Reader) CompletedSince(mark uint64) bool { return r.completed.Load() > mark }

// recordCompletion records the end of the read with the given number.
func (r *Reader) recordCompletion(number uint64) {
	for last := r.completed.Load(); last < number && !r.completed.CompareAndSwap(last, number); {
		last = r.completed.Load()
	}
}

// DiskWaits returns the number of reads that have waited for the disk.
func (r *Reader) DiskWaits() uint64 { return r.waits.Load() }

// RecentlyWaitedForDisk reports whether a read has waited for the disk in the last second. If none has, it costs one atomic load.
func (r *Reader) RecentlyWaitedForDisk() bool {
	until := r.activeUntil.Load()
	if until == 0 {
		return false
	}
	return int64(r.now().Sub(r.started)) < until || !r.activeUntil.CompareAndSwap(until, 0)
}

// recordDiskWait records a read that waits for the disk, or has just waited.
func (r *Reader) recordDiskWait() {
	r.waits.Add(1)
	r.activeUntil.Store(int64(r.now().Sub(r.started) + activeFor))
}

// Close frees the Reader's resources. No read may be running or follow.
func (r *Reader) Close() { r.direct.close() }

// plainFile uses the file's own ReadAt, and guesses from its duration whether it has waited for the disk.
type plainFile struct {
	vfs.File
	reader *Reader
}

// ReadAt implements vfs.File.
func (f *plainFile) ReadAt(p []byte, offset int64) (int, error) {
	defer f.reader.recordCompletion(f.reader.reads.Add(1))
	began := time.Now()
	n, err := f.File.ReadAt(p, offset)
	if time.Since(began) > slowRead {
		f.reader.recordDiskWait()
	}
	return n, err
}
