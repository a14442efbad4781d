package pebblecheck

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// overlayFS wraps a filesystem and keeps all changes in memory, so that recovery can run as usual without modifying the
// disk. Files on disk can be read, and hidden by Remove, but not written, renamed or linked. That is enough to open the
// log, and to open Pebble with compactions disabled.
type overlayFS struct {
	vfs.FS // The underlying filesystem.
	mem    *vfs.MemFS
	mu     sync.Mutex
	gone   map[string]bool // The files on disk that are hidden because they were removed.
}

// NewOverlayFS returns a view of fs that keeps all changes in memory.
func NewOverlayFS(fs vfs.FS) vfs.FS {
	return &overlayFS{FS: fs, mem: vfs.NewMem(), gone: make(map[string]bool)}
}

var errOverlay = errors.New("verification is read-only, and must not modify files")

// overlayStatus reports whether a file exists in memory, and whether a file of that name on disk is hidden.
func (o *overlayFS) overlayStatus(name string) (changed, hidden bool) {
	info, err := o.mem.Stat(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	return err == nil && !info.IsDir(), o.gone[name]
}

func (o *overlayFS) hide(name string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.gone[name] = true
}

// Create implements vfs.FS. It creates the file in memory.
func (o *overlayFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := o.mem.MkdirAll(o.PathDir(name), 0o700); err != nil {
		return nil, err
	}
	return o.mem.Create(name, c)
}

// Open implements vfs.FS. A file in memory takes precedence over a file on disk.
func (o *overlayFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	changed, hidden := o.overlayStatus(name)
	switch {
	case changed:
		return o.mem.Open(name, opts...)
	case hidden:
		return nil, &os.PathError{Op: "open", Path: name, Err: oserror.ErrNotExist}
	}
	f, err := o.FS.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	return readOnlyFile{f}, nil
}

// OpenReadWrite implements vfs.FS. A file on disk is opened read-only, and a missing file is created in memory.
func (o *overlayFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	if changed, _ := o.overlayStatus(name); changed {
		return o.mem.OpenReadWrite(name, c, opts...)
	}
	f, err := o.Open(name, opts...)
	if oserror.IsNotExist(err) {
		return o.Create(name, c)
	}
	return f, err
}

// OpenDir implements vfs.FS. It opens the directory in memory, so that syncing it doesn't touch the disk.
func (o *overlayFS) OpenDir(name string) (vfs.File, error) {
	if err := o.mem.MkdirAll(name, 0o700); err != nil {
		return nil, err
	}
	return o.mem.OpenDir(name)
}

// Remove implements vfs.FS. A file on disk is only hidden.
func (o *overlayFS) Remove(name string) error {
	changed, hidden := o.overlayStatus(name)
	_, err := o.FS.Stat(name)
	there := err == nil && !hidden
	if !changed && !there {
		return &os.PathError{Op: "remove", Path: name, Err: oserror.ErrNotExist}
	}
	o.hide(name)
	if changed {
		return o.mem.Remove(name)
	}
	return nil
}

// Rename implements vfs.FS. Only files in memory can be renamed.
func (o *overlayFS) Rename(oldname, newname string) error {
	if changed, _ := o.overlayStatus(oldname); !changed {
		return fmt.Errorf("rename %s: %w", oldname, errOverlay)
	}
	o.hide(oldname)
	return o.mem.Rename(oldname, newname)
}

// RemoveAll implements vfs.FS. It always fails.
func (o *overlayFS) RemoveAll(name string) error {
	return fmt.Errorf("remove %s: %w", name, errOverlay)
}

// Link implements vfs.FS. It always fails.
func (o *overlayFS) Link(oldname, _ string) error {
	return fmt.Errorf("link %s: %w", oldname, errOverlay)
}

// ReuseForWrite implements vfs.FS. It always fails.
func (o *overlayFS) ReuseForWrite(oldname, _ string, _ vfs.DiskWriteCategory) (vfs.File, error) {
	return nil, fmt.Errorf("reuse %s: %w", oldname, errOverlay)
}

// MkdirAll implements vfs.FS. It creates the directories in memory.
func (o *overlayFS) MkdirAll(dir string, perm os.FileMode) error { return o.mem.MkdirAll(dir, perm) }

// Lock implements vfs.FS. It does nothing, because the caller already holds the lock of the whole data directory.
func (o *overlayFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// List implements vfs.FS. It merges the names on disk with those in memory.
func (o *overlayFS) List(dir string) ([]string, error) {
	names, err := o.FS.List(dir)
	if err != nil && !oserror.IsNotExist(err) {
		return nil, err
	}
	fresh, errMem := o.mem.List(dir)
	if err != nil && errMem != nil {
		return nil, err
	}
	seen := make(map[string]bool)
	var list []string
	for _, n := range names {
		if changed, hidden := o.overlayStatus(o.PathJoin(dir, n)); !changed && !hidden {
			list, seen[n] = append(list, n), true
		}
	}
	for _, n := range fresh {
		if !seen[n] {
			list = append(list, n)
		}
	}
	return list, nil
}

// Stat implements vfs.FS. A file in memory takes precedence over a file on disk.
func (o *overlayFS) Stat(name string) (vfs.FileInfo, error) {
	changed, hidden := o.overlayStatus(name)
	switch {
	case changed:
		return o.mem.Stat(name)
	case hidden:
		return nil, &os.PathError{Op: "stat", Path: name, Err: oserror.ErrNotExist}
	}
	return o.FS.Stat(name)
}

// Unwrap implements vfs.FS. It returns nil, so that callers can't bypass the overlay.
func (o *overlayFS) Unwrap() vfs.FS { return nil }

// readOnlyFile wraps a file on disk and rejects modifications. Its sync methods do nothing, because data that an
// earlier process left in the page cache can be read without an fsync.
type readOnlyFile struct{ vfs.File }

// Write implements vfs.File. It always fails.
func (readOnlyFile) Write([]byte) (int, error) { return 0, errOverlay }

// WriteAt implements vfs.File. It succeeds, without writing, only if the file already contains b at that offset. This
// is needed because opening the log rewrites the bytes that may not have been fsynced.
func (f readOnlyFile) WriteAt(b []byte, at int64) (int, error) {
	there := make([]byte, len(b))
	if _, err := f.ReadAt(there, at); err != nil || !bytes.Equal(there, b) {
		return 0, errors.Join(errOverlay, err)
	}
	return len(b), nil
}

// Preallocate implements vfs.File. It always fails.
func (readOnlyFile) Preallocate(int64, int64) error { return errOverlay }

// Sync implements vfs.File. It does nothing.
func (readOnlyFile) Sync() error { return nil }

// SyncTo implements vfs.File. It does nothing.
func (readOnlyFile) SyncTo(int64) (bool, error) { return false, nil }

// SyncData implements vfs.File. It does nothing.
func (readOnlyFile) SyncData() error { return nil }
