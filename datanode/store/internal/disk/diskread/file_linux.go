package diskread

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"syscall"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// nativeFile is a file of the operating system. It has a single descriptor, which is switched to O_DIRECT at the first
// read in direct mode.
type nativeFile struct {
	plainFile
	fd int
	// direct is set before the descriptor gets O_DIRECT, and cleared after it has lost it.
	direct atomic.Bool
	// noProbe is set if the filesystem can't tell whether a read would wait (RWF_NOWAIT).
	noProbe atomic.Bool
}

func newNativeFile(f plainFile) vfs.File { return &nativeFile{plainFile: f, fd: int(f.Fd())} }

// ReadAt implements vfs.File.
func (f *nativeFile) ReadAt(p []byte, offset int64) (n int, err error) {
	defer f.reader.recordCompletion(f.reader.reads.Add(1))
	for n < len(p) {
		more, err := f.readSome(p[n:], offset+int64(n))
		switch {
		case errors.Is(err, errRetry) || errors.Is(err, syscall.EINTR):
		case errors.Is(err, io.EOF) || err == nil && more == 0:
			return n + more, io.EOF
		case err != nil:
			return n, fmt.Errorf("read %d bytes at offset %d: %w", len(p), offset, err)
		default:
			n += more
		}
	}
	return n, nil
}

// errRetry means that a read has failed because the file's mode has changed.
var errRetry = errors.New("the read mode has changed")

// readSome reads a prefix of p in the file's current mode. At the end of the file it returns 0 or io.EOF.
func (f *nativeFile) readSome(p []byte, offset int64) (int, error) {
	d := &f.reader.direct
	if f.direct.Load() || f.reader.wantDirect.Load() && d.enable(f) {
		return d.read(f, p, offset)
	}
	switches := d.switches.Load()
	n, err := f.readBuffered(p, offset)
	// O_DIRECT rejects unaligned reads. Another goroutine may have set the flag during this read.
	if errors.Is(err, syscall.EINVAL) && (f.direct.Load() || d.switches.Load() != switches) {
		return 0, errRetry
	}
	return n, err
}

func (f *nativeFile) readBuffered(p []byte, offset int64) (int, error) {
	if f.noProbe.Load() {
		return f.plainFile.ReadAt(p, offset)
	}
	n, err := f.readCached(p, offset)
	switch {
	case n > 0:
		return n, nil
	case errors.Is(err, syscall.EOPNOTSUPP) || errors.Is(err, syscall.ENOSYS) || errors.Is(err, syscall.EPERM):
		f.noProbe.Store(true)
		return 0, errRetry
	}
	// Linux 5.9 and 5.10 may return 0 instead of EAGAIN, so only a blocking read can find the end of the file.
	f.reader.recordDiskWait()
	return blockingRead(f.fd, p, offset)
}

// blockingRead is pread for data that is not in the page cache.
func blockingRead(fd int, p []byte, offset int64) (int, error) {
	iov := iovec(p)
	low, high := splitOffset(offset)
	return blockingSyscall(unix.SYS_PREADV, uintptr(fd), uintptr(unsafe.Pointer(&iov)), 1, low, high)
}

// readCached reads the prefix of p that is in the page cache. It fails with EAGAIN if there is none.
func (f *nativeFile) readCached(p []byte, offset int64) (int, error) {
	iov := iovec(p)
	low, high := splitOffset(offset)
	return result(syscall.Syscall6(unix.SYS_PREADV2, uintptr(f.fd), uintptr(unsafe.Pointer(&iov)), 1, low, high, unix.RWF_NOWAIT))
}

// Prefetch implements vfs.File. Pebble calls it during a scan, just before it reads the first block of the range.
func (f *nativeFile) Prefetch(offset, length int64) error {
	if !f.direct.Load() {
		return f.File.Prefetch(offset, length)
	}
	// The kernel's read-ahead would fill the page cache, which direct reads ignore.
	data := make([]byte, min(length, readBytesMax))
	n, err := f.ReadAt(data, offset)
	f.reader.direct.windows.add(&window{file: f, offset: offset, data: data[:n]})
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func iovec(p []byte) (iov unix.Iovec) {
	iov.Base = unsafe.SliceData(p)
	iov.SetLen(len(p))
	return iov
}

// splitOffset returns the two arguments in which preadv takes an offset. A 64-bit kernel ignores the second.
func splitOffset(offset int64) (low, high uintptr) { return uintptr(offset), uintptr(offset >> 32) }
