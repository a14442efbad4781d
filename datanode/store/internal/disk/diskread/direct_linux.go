package diskread

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// Direct reads must be aligned to the disk's logical sector, which is nearly always one of these two sizes.
	smallSector, largeSector = 512, 4096
	// readBytesMax limits the size of one direct read, and so of its buffer.
	readBytesMax = 256 << 10
	// pooledBytes is the size of the buffers that are reused. They fit a block of 16 KiB, as older releases write.
	pooledBytes = 24 << 10
)

// directReader is the state of direct mode. The zero value is ready for use.
type directReader struct {
	mu       sync.Mutex    // Serializes changes of a file's mode, and guards queue until a file is direct.
	queue    *queue        // Opened for the first direct file.
	failed   atomic.Bool   // Direct reads don't work here.
	switches atomic.Uint64 // Counts the switches back to buffered reads.
	// largeSectors is set once a read that was aligned to smallSector has been rejected.
	largeSectors atomic.Bool
	buffers      sync.Pool // Of *[pooledBytes]byte, aligned to largeSector.
	windows      windows
}

// enable switches a file to direct reads, and reports whether that has worked.
func (d *directReader) enable(f *nativeFile) bool {
	if d.failed.Load() {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	var err error
	if d.queue == nil {
		d.queue, err = openQueue()
	}
	if err == nil {
		f.direct.Store(true)
		_, err = unix.FcntlInt(uintptr(f.fd), unix.F_SETFL, unix.O_DIRECT)
	}
	if err != nil {
		f.direct.Store(false)
		d.markUnsupported(f.reader, err)
	}
	return err == nil
}

// disable switches a file back to buffered reads, after a direct read was rejected for the given reason.
func (d *directReader) disable(f *nativeFile, why error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.markUnsupported(f.reader, why)
	if _, err := unix.FcntlInt(uintptr(f.fd), unix.F_SETFL, 0); err != nil {
		return fmt.Errorf("clear O_DIRECT: %w", err)
	}
	d.switches.Add(1)
	f.direct.Store(false)
	return errRetry
}

func (d *directReader) markUnsupported(r *Reader, why error) {
	if !d.failed.Swap(true) {
		r.log.Warn("direct reads aren't available; reading through the page cache, which is slower if the data doesn't fit", "err", why)
	}
}

// read reads a prefix of p from a file in direct mode. It returns 0 at the end of the file.
func (d *directReader) read(f *nativeFile, p []byte, offset int64) (int, error) {
	if n := d.windows.read(f, p, offset); n > 0 {
		return n, nil
	}
	sector := smallSector
	if d.largeSectors.Load() {
		sector = largeSector
	}
	skip := int(offset % int64(sector))
	size := min(roundUp(skip+len(p), sector), readBytesMax)
	buffer := d.getAlignedBuffer(size)
	defer d.recycle(buffer)
	f.reader.recordDiskWait()
	n, err := d.queue.read(f.fd, buffer[:size], offset-int64(skip))
	switch {
	case errors.Is(err, syscall.EINVAL) && sector == smallSector:
		d.largeSectors.Store(true)
		return 0, errRetry
	case errors.Is(err, syscall.EINVAL):
		return 0, d.disable(f, err)
	case err != nil:
		return 0, err
	}
	return copy(p, buffer[min(skip, n):n]), nil
}

func roundUp(n, unit int) int { return (n + unit - 1) / unit * unit }

// getAlignedBuffer returns at least size bytes that are aligned to largeSector.
func (d *directReader) getAlignedBuffer(size int) []byte {
	if size <= pooledBytes {
		if b, ok := d.buffers.Get().(*[pooledBytes]byte); ok {
			return b[:]
		}
		size = pooledBytes
	}
	b := make([]byte, size+largeSector)
	skip := int(-uintptr(unsafe.Pointer(&b[0])) % largeSector)
	return b[skip : skip+size]
}

func (d *directReader) recycle(b []byte) {
	if len(b) == pooledBytes {
		d.buffers.Put((*[pooledBytes]byte)(b))
	}
}

func (d *directReader) close() {
	if d.queue != nil {
		d.queue.close()
		d.queue = nil
	}
}

// window is a range of a direct file that was read ahead for a scan.
type window struct {
	file   *nativeFile
	offset int64
	data   []byte
}

// windows holds the most recent windows of all files. A scan whose window has been replaced reads single blocks until it
// reaches its next window.
type windows struct {
	ring [16]atomic.Pointer[window]
	next atomic.Uint32
}

func (ws *windows) add(w *window) { ws.ring[ws.next.Add(1)%uint32(len(ws.ring))].Store(w) }

// read copies a prefix of p from a window, and returns its length. It returns 0 if no window has the first byte.
func (ws *windows) read(f *nativeFile, p []byte, offset int64) int {
	for i := range ws.ring {
		if w := ws.ring[i].Load(); w != nil && w.file == f && offset >= w.offset && offset < w.offset+int64(len(w.data)) {
			return copy(p, w.data[offset-w.offset:])
		}
	}
	return 0
}
