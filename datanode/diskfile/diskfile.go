// Package diskfile atomically replaces the data node's files and fsyncs their directories. It uses Pebble's vfs, so
// that tests can simulate power failures. rpc/atomicfile does the same on the operating system's files.
package diskfile

import (
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ErrNoSync matches the errors of steps other than an fsync, such as a write or a rename. The operation can then be
// retried. After a failed fsync, the content of the disk is unknown.
var ErrNoSync = errors.New("nothing was fsynced")

// before wraps an error that occurred before any fsync.
type before struct{ error }

func (e before) Unwrap() error        { return e.error }
func (e before) Is(target error) bool { return target == ErrNoSync }

// Before marks err as having occurred before any fsync: the result matches ErrNoSync.
func Before(err error) error { return before{err} }

// Replace writes a file so that a crash at any step leaves either the old or the new content: temporary file, fsync,
// rename, fsync of the directory. It returns the new file, open and positioned at its end. A crash may leave a file
// whose name ends in ".tmp".
func Replace(fs vfs.FS, path string, write func(io.Writer) error) (vfs.File, error) {
	f, err := fs.Create(path+".tmp", vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, before{fmt.Errorf("write %s: %w", path, err)}
	}
	if err := write(f); err != nil {
		return nil, before{fmt.Errorf("write %s: %w", path, errors.Join(err, f.Close()))}
	}
	if err := f.Sync(); err != nil {
		return nil, fmt.Errorf("write %s: %w", path, errors.Join(err, f.Close()))
	}
	if err := fs.Rename(path+".tmp", path); err != nil {
		return nil, before{fmt.Errorf("write %s: %w", path, errors.Join(err, f.Close()))}
	}
	if err := SyncDir(fs, fs.PathDir(path)); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Write atomically replaces the file at path with data, as Replace does, and closes the file.
func Write(fs vfs.FS, path string, data []byte) error {
	f, err := Replace(fs, path, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
	if err != nil {
		return err
	}
	return f.Close()
}

// SyncDir fsyncs a directory, which makes the creation, renaming and removal of its files durable.
func SyncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return before{fmt.Errorf("open directory %s: %w", dir, err)}
	}
	if err := errors.Join(d.Sync(), d.Close()); err != nil {
		return fmt.Errorf("sync directory %s: %w", dir, err)
	}
	return nil
}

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
