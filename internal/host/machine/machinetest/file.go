package machinetest

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"github.com/atolldb/atoll/internal/host/machine"
)

// file is an open file of a simulated disk.
type file struct {
	process *Process
	real    *os.File
	appends bool
}

func (f *file) cache() *pageCache { return &f.process.computer.Disk.cache }

func (f *file) access(kind machine.AccessKind, operation func() error) error {
	return f.process.Access(kind, f.real.Name(), operation)
}

// accessForResult is file.access for an operation that has a result.
func accessForResult[T any](f *file, kind machine.AccessKind, operation func() (T, error)) (T, error) {
	var result T
	err := f.access(kind, func() (err error) {
		result, err = operation()
		return err
	})
	return result, err
}

func (f *file) Read(b []byte) (int, error) {
	return accessForResult(f, machine.Reads, func() (int, error) { return f.real.Read(b) })
}

func (f *file) ReadAt(b []byte, offset int64) (int, error) {
	return accessForResult(f, machine.Reads, func() (int, error) { return f.real.ReadAt(b, offset) })
}

func (f *file) Write(b []byte) (int, error) {
	return accessForResult(f, machine.Writes|machine.Allocates, func() (int, error) {
		whence := io.SeekCurrent
		if f.appends {
			whence = io.SeekEnd
		}
		end, err := f.real.Seek(int64(len(b)), whence)
		if err != nil {
			return 0, err
		}
		return f.write(b, end-int64(len(b)))
	})
}

func (f *file) WriteAt(b []byte, offset int64) (int, error) {
	kind := machine.Writes
	if info, err := f.real.Stat(); err == nil && offset+int64(len(b)) > info.Size() {
		kind |= machine.Allocates
	}
	return accessForResult(f, kind, func() (int, error) { return f.write(b, offset) })
}

func (f *file) write(b []byte, offset int64) (int, error) {
	var settled func(durableBytes int)
	if onWrite := f.process.computer.Disk.OnWrite; onWrite != nil {
		settled = onWrite(f.real.Name(), b)
	}
	return f.cache().write(f.real, b, offset, settled)
}

func (f *file) Seek(offset int64, whence int) (int64, error) {
	return accessForResult(f, 0, func() (int64, error) { return f.real.Seek(offset, whence) })
}

func (f *file) Stat() (fs.FileInfo, error) { return accessForResult(f, 0, f.real.Stat) }

func (f *file) Chmod(mode fs.FileMode) error {
	return f.access(machine.Writes, func() error { return f.real.Chmod(mode) })
}

func (f *file) Truncate(size int64) error {
	return f.access(machine.Writes, func() error { return errors.Join(f.cache().sync(f.real), f.real.Truncate(size), touch(f.real)) })
}

// Sync covers only the writes before the call, because a real fsync promises nothing about the writes that overlap it.
func (f *file) Sync() error {
	sequence := f.cache().lastSequence.Load()
	return f.access(machine.Syncs, func() error { return f.cache().syncThrough(f.real, sequence) })
}

func (f *file) Close() error {
	return f.access(0, func() error {
		f.process.mu.Lock()
		defer f.process.mu.Unlock()
		delete(f.process.files, f.real)
		return f.real.Close()
	})
}
