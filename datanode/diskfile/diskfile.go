// Package diskfile has the data node's helpers for files on Pebble's vfs, on which tests can simulate power failures.
// Atomic replacement is that of rpc/atomicfile, which can't import Pebble because metadata nodes use it too.
package diskfile

import (
	"errors"
	"io"
	"syscall"

	"github.com/atolldb/atoll/rpc/atomicfile"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// ErrNoSync is atomicfile.ErrNoSync.
var ErrNoSync = atomicfile.ErrNoSync

// Before marks err as having occurred before any fsync: the result matches ErrNoSync.
func Before(err error) error { return atomicfile.NoSync(err) }

// pebbleFS adapts a vfs.FS to atomicfile.FS.
type pebbleFS struct{ vfs.FS }

func (fs pebbleFS) Create(path string) (vfs.File, error) {
	return fs.FS.Create(path, vfs.WriteCategoryUnspecified)
}

// Replace is atomicfile.Replace on fs.
func Replace(fs vfs.FS, path string, write func(io.Writer) error) (vfs.File, error) {
	return atomicfile.Replace(pebbleFS{fs}, path, write)
}

// Write is atomicfile.WriteIn on fs.
func Write(fs vfs.FS, path string, data []byte) error {
	return atomicfile.WriteIn(pebbleFS{fs}, path, data)
}

// SyncDir is atomicfile.SyncDirIn on fs.
func SyncDir(fs vfs.FS, dir string) error { return atomicfile.SyncDirIn(pebbleFS{fs}, dir) }

// Read returns the whole content of a file.
func Read(fs vfs.FS, path string) ([]byte, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(f)
	return b, errors.Join(err, f.Close())
}

// IsNoSpace reports whether err says that the disk is full or its quota is used up.
func IsNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
