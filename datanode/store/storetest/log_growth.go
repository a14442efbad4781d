package storetest

import (
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// growingFS is a vfs.MemFS whose new log segments grow in one step for each write. The log appends with WriteAt, for which MemFS
// extends a file byte by byte. That is very slow under the race detector.
type growingFS struct{ *vfs.MemFS }

func (fs growingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.MemFS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return &growingFile{File: f}, nil
}

type growingFile struct {
	vfs.File

	mu    sync.Mutex
	size  int // Also the offset of the next Write.
	zeros []byte
}

func (f *growingFile) Write(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.appendLocked(p)
}

func (f *growingFile) WriteAt(p []byte, offset int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if missing := int(offset) + len(p) - f.size; missing > 0 {
		f.zeros = slices.Grow(f.zeros[:0], missing)[:missing]
		clear(f.zeros) // A vfs.File may modify the buffer of a Write.
		if _, err := f.appendLocked(f.zeros); err != nil {
			return 0, err
		}
	}
	return f.File.WriteAt(p, offset)
}

func (f *growingFile) appendLocked(p []byte) (int, error) {
	n, err := f.File.Write(p)
	f.size += n
	return n, err
}
