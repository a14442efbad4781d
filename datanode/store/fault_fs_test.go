package store_test

import (
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// fault is a kind of error that is injected into one file operation.
type fault int

const (
	faultEIO        fault = iota // EIO, in any operation.
	faultENOSPC                  // ENOSPC, in an operation that needs disk space.
	faultShortWrite              // Half of a write succeeds, followed by ENOSPC.
)

func (h fault) String() string { return [...]string{"EIO", "ENOSPC", "short write"}[h] }

// may reports whether the fault applies to an operation.
func (h fault) may(op errorfs.Op) bool {
	switch op.Kind {
	case errorfs.OpFileWrite, errorfs.OpFileWriteAt:
		return true
	case errorfs.OpCreate, errorfs.OpLink, errorfs.OpRename, errorfs.OpReuseForWrite, errorfs.OpMkdirAll, errorfs.OpFilePreallocate:
		return h != faultShortWrite
	case errorfs.OpGetDiskUsage:
		return false // The in-memory filesystem doesn't support it anyway.
	}
	return h == faultEIO
}

// faults injects one fault. It counts the operations that the fault applies to, starting at 0, and fails operation number at.
type faults struct {
	how   fault
	at    int
	inner vfs.FS

	mu   sync.Mutex
	seen int
	hit  *errorfs.Op // The operation that failed.
	half string      // The file whose next write stops halfway.
}

// disk returns the filesystem that injects the fault.
func (f *faults) disk() vfs.FS { return errorfs.Wrap(shortWriteFS{f.inner, f}, f) }

func (f *faults) String() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	at := "nothing"
	if f.hit != nil {
		at = fmt.Sprintf("%s (kind %d)", f.hit.Path, f.hit.Kind)
	}
	return fmt.Sprintf("%s at operation %d: %s", f.how, f.at, at)
}

// MaybeError implements errorfs.Injector.
func (f *faults) MaybeError(op errorfs.Op) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.how.may(op) {
		return nil
	}
	f.seen++
	if f.seen-1 != f.at {
		return nil
	}
	f.hit = &op
	if f.how == faultShortWrite {
		f.half = op.Path
		return nil
	}
	return f.errorOf(op)
}

func (f *faults) errorOf(op errorfs.Op) error {
	errno := syscall.ENOSPC
	if f.how == faultEIO {
		errno = syscall.EIO
	}
	return &fs.PathError{Op: fmt.Sprintf("operation of kind %d on", op.Kind), Path: op.Path, Err: errno}
}

// failed reports whether the fault has been injected, and whether it hit an fsync.
func (f *faults) failed() (yes, fsync bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.hit != nil, f.hit != nil && (f.hit.Kind == errorfs.OpFileSync || f.hit.Kind == errorfs.OpFileSyncData)
}

// stops reports whether the current write to the named file must stop halfway.
func (f *faults) stops(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.half != name || name == "" {
		return false
	}
	f.half = ""
	return true
}

// shortWriteFS injects partial writes, which errorfs can't do.
type shortWriteFS struct {
	vfs.FS
	f *faults
}

func (h shortWriteFS) wrap(name string, file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return shortWriteFile{file, name, h.f}, nil
}

func (h shortWriteFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := h.FS.Create(name, c)
	return h.wrap(name, file, err)
}

func (h shortWriteFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	file, err := h.FS.OpenReadWrite(name, c, o...)
	return h.wrap(name, file, err)
}

type shortWriteFile struct {
	vfs.File
	name string
	f    *faults
}

func (h shortWriteFile) Write(b []byte) (int, error) {
	if !h.f.stops(h.name) {
		return h.File.Write(b)
	}
	n, err := h.File.Write(b[:len(b)/2])
	if err == nil {
		err = syscall.ENOSPC
	}
	return n, err
}

func (h shortWriteFile) WriteAt(b []byte, at int64) (int, error) {
	if !h.f.stops(h.name) {
		return h.File.WriteAt(b, at)
	}
	n, err := h.File.WriteAt(b[:len(b)/2], at)
	if err == nil {
		err = syscall.ENOSPC
	}
	return n, err
}

// failingFS returns an in-memory filesystem. While failing is set, operations of one kind return err for the files with a suffix.
func failingFS(kind errorfs.OpKind, suffix string, err error) (disk vfs.FS, failing *atomic.Bool) {
	failing = new(atomic.Bool)
	disk = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if failing.Load() && op.Kind == kind && strings.HasSuffix(op.Path, suffix) {
			return err
		}
		return nil
	}))
	return disk, failing
}
