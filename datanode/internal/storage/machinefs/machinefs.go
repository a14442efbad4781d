// Package machinefs presents a machine's files as Pebble's vfs.FS. It is not part of package machine, because the control plane must
// not link Pebble.
package machinefs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/atolldb/atoll/internal/host/machine"
)

// fileMode is the mode that a new file gets under a node's umask.
const fileMode = 0o600

// New returns the file system of m. For the real machine it is vfs.Default itself, which enables the faster ways to read.
func New(m machine.Machine) vfs.FS {
	if m.IsReal() {
		return vfs.Default
	}
	return fileSystem{m}
}

// fileSystem behaves like vfs.Default. It ignores the options for opening a file, which are only advice to the kernel.
type fileSystem struct{ machine.Machine }

func (s fileSystem) open(name string, flag int) (vfs.File, error) {
	f, err := s.OpenFile(name, flag, fileMode)
	if err != nil {
		return nil, err
	}
	return file{f}, nil
}

// Create unlinks an existing file instead of truncating it, so that its other hard links keep their content.
func (s fileSystem) Create(name string, _ vfs.DiskWriteCategory) (vfs.File, error) {
	for {
		f, err := s.open(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
		if !errors.Is(err, fs.ErrExist) {
			return f, err
		}
		if err := s.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
}

func (s fileSystem) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	return s.open(name, os.O_RDONLY)
}

func (s fileSystem) OpenDir(name string) (vfs.File, error) { return s.open(name, os.O_RDONLY) }

func (s fileSystem) OpenReadWrite(name string, _ vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	return s.open(name, os.O_RDWR|os.O_CREATE)
}

func (s fileSystem) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := s.Rename(from, to); err != nil {
		return nil, err
	}
	return s.OpenReadWrite(to, category)
}

// Lock uses flock. The fcntl locks of vfs.Default belong to the real process, which all simulated processes share.
func (s fileSystem) Lock(name string) (io.Closer, error) {
	var f *os.File
	err := s.Access(machine.Writes, name, func() (err error) {
		f, err = s.OpenOSFile(name, os.O_RDWR|os.O_CREATE, fileMode)
		if err != nil {
			return err
		}
		if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
			return errors.Join(err, f.Close())
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return lock{s.Machine, f}, nil
}

type lock struct {
	machine machine.Machine
	file    *os.File
}

// Close unlocks explicitly, because a child process has a copy of the descriptor between its fork and its exec.
func (l lock) Close() error {
	return l.machine.Access(0, l.file.Name(), func() error {
		return errors.Join(syscall.Flock(int(l.file.Fd()), syscall.LOCK_UN), l.file.Close())
	})
}

func (s fileSystem) List(dir string) ([]string, error) {
	entries, err := s.ReadDir(dir)
	var names []string
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names, err
}

func (s fileSystem) Stat(name string) (vfs.FileInfo, error) { return wrapInfo(s.Machine.Stat(name)) }

func (s fileSystem) GetDiskUsage(name string) (vfs.DiskUsage, error) {
	space, err := s.DiskSpace(name)
	return vfs.DiskUsage{AvailBytes: space.AvailableBytes, TotalBytes: space.TotalBytes, UsedBytes: space.TotalBytes - space.AvailableBytes}, err
}

func (fileSystem) PathBase(name string) string     { return filepath.Base(name) }
func (fileSystem) PathDir(name string) string      { return filepath.Dir(name) }
func (fileSystem) PathJoin(parts ...string) string { return filepath.Join(parts...) }
func (fileSystem) Unwrap() vfs.FS                  { return nil }

// file has no descriptor, so that no system call bypasses the machine.
type file struct{ machine.File }

func (f file) Stat() (vfs.FileInfo, error) { return wrapInfo(f.File.Stat()) }
func (f file) SyncData() error             { return f.Sync() }
func (file) Preallocate(_, _ int64) error  { return nil }
func (file) Prefetch(_, _ int64) error     { return nil }
func (file) Fd() uintptr                   { return vfs.InvalidFd }

// SyncTo makes nothing durable, like Linux's sync_file_range.
func (file) SyncTo(int64) (fullSync bool, err error) { return false, nil }

type fileInfo struct{ fs.FileInfo }

func (fileInfo) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }

func wrapInfo(info fs.FileInfo, err error) (vfs.FileInfo, error) {
	if err != nil {
		return nil, err
	}
	return fileInfo{info}, nil
}
