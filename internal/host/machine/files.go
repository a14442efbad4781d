package machine

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Disk is the part of a Host that stores files. A simulated disk keeps them in a real directory, because libraries such as bbolt
// need real files. It decides whether and when each operation happens.
type Disk interface {
	OpenFile(name string, flag int, perm fs.FileMode) (File, error)
	OpenOSFile(name string, flag int, perm fs.FileMode) (*os.File, error)
	Access(kind AccessKind, name string, operation func() error) error
	DiskSpace(name string) (Space, error)
}

// File is an open file or directory. Its methods are those of [os.File].
type File interface {
	io.ReadWriteSeeker
	io.ReaderAt
	io.WriterAt
	io.Closer
	Stat() (fs.FileInfo, error)
	Chmod(mode fs.FileMode) error
	Truncate(size int64) error
	Sync() error
}

// AccessKind is a set of things that an operation needs of the disk.
type AccessKind uint8

// The members of an AccessKind.
const (
	Reads     AccessKind = 1 << iota
	Writes               // It changes a file or a directory.
	Allocates            // It needs free space.
	Syncs
)

// Space is the size of a file system.
type Space struct {
	TotalBytes, AvailableBytes uint64
}

// Access runs an operation on the file name that calls the operating system directly, as a library does. The operation must not
// block on other goroutines, and may call no method of m but OpenOSFile. A simulated power cut loses nothing that it has written.
func (m Machine) Access(kind AccessKind, name string, operation func() error) error {
	return m.host().Access(kind, name, operation)
}

// OpenOSFile is [os.OpenFile], for a file that is locked with flock or given to a library. The lock ends with the process.
// Use the file only inside Access.
func (m Machine) OpenOSFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	return m.host().OpenOSFile(name, flag, perm)
}

// OpenFile is [os.OpenFile].
func (m Machine) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	return m.host().OpenFile(name, flag, perm)
}

// Open is [os.Open].
func (m Machine) Open(name string) (File, error) { return m.OpenFile(name, os.O_RDONLY, 0) }

// DiskSpace returns the size of the file system that has the file name.
func (m Machine) DiskSpace(name string) (Space, error) { return m.host().DiskSpace(name) }

// ReadFile is [os.ReadFile].
func (m Machine) ReadFile(name string) ([]byte, error) { return read(m, name, os.ReadFile) }

// ReadDir is [os.ReadDir].
func (m Machine) ReadDir(name string) ([]fs.DirEntry, error) { return read(m, name, os.ReadDir) }

// Stat is [os.Stat].
func (m Machine) Stat(name string) (fs.FileInfo, error) { return read(m, name, os.Stat) }

// Lstat is [os.Lstat].
func (m Machine) Lstat(name string) (fs.FileInfo, error) { return read(m, name, os.Lstat) }

func read[T any](m Machine, name string, operation func(string) (T, error)) (T, error) {
	var result T
	err := m.Access(Reads, name, func() (err error) {
		result, err = operation(name)
		return err
	})
	return result, err
}

// Mkdir is [os.Mkdir].
func (m Machine) Mkdir(name string, perm fs.FileMode) error {
	return m.Access(Writes, name, func() error { return os.Mkdir(name, perm) })
}

// MkdirAll is [os.MkdirAll].
func (m Machine) MkdirAll(name string, perm fs.FileMode) error {
	return m.Access(Writes, name, func() error { return os.MkdirAll(name, perm) })
}

// Rename is [os.Rename].
func (m Machine) Rename(from, to string) error {
	return m.Access(Writes, from, func() error { return os.Rename(from, to) })
}

// Link is [os.Link].
func (m Machine) Link(from, to string) error {
	return m.Access(Writes, to, func() error { return os.Link(from, to) })
}

// Remove is [os.Remove].
func (m Machine) Remove(name string) error {
	return m.Access(Writes, name, func() error { return os.Remove(name) })
}

// RemoveAll is [os.RemoveAll].
func (m Machine) RemoveAll(name string) error {
	return m.Access(Writes, name, func() error { return os.RemoveAll(name) })
}

// Chmod is [os.Chmod].
func (m Machine) Chmod(name string, mode fs.FileMode) error {
	return m.Access(Writes, name, func() error { return os.Chmod(name, mode) })
}

// Truncate is [os.Truncate].
func (m Machine) Truncate(name string, size int64) error {
	f, err := m.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Close())
}

// WalkDir is [filepath.WalkDir]. Each directory counts as one read, and visit may call the methods of m.
func (m Machine) WalkDir(root string, visit fs.WalkDirFunc) error {
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return visit(path, entry, err)
		}
		if err := m.Access(Reads, path, func() error { return nil }); err != nil {
			return cmp.Or(visit(path, entry, err), fs.SkipDir)
		}
		return visit(path, entry, nil)
	})
}

func (realHost) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := os.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err // A nil *os.File would not be a nil File.
	}
	return f, nil
}

func (realHost) OpenOSFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, perm)
}

func (realHost) Access(_ AccessKind, _ string, operation func() error) error { return operation() }

func (realHost) DiskSpace(name string) (Space, error) {
	var stat syscall.Statfs_t
	if err := syscall.Statfs(name, &stat); err != nil {
		return Space{}, &fs.PathError{Op: "statfs", Path: name, Err: err}
	}
	blockBytes := uint64(stat.Bsize)
	return Space{TotalBytes: stat.Blocks * blockBytes, AvailableBytes: stat.Bavail * blockBytes}, nil
}
