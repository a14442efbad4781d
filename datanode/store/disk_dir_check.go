package store

import (
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// dirCheck detects that the store's directories were removed or replaced while it is open.
type dirCheck struct {
	list  []openDir
	ready atomic.Bool           // Set once list is complete.
	lost  atomic.Pointer[error] // The error that says which directory or file has disappeared, or nil.
}

// openDir records the identity of a directory at the time the store was opened. The directory is kept open, so that the
// filesystem can't reuse its inode number.
type openDir struct {
	path string
	dir  vfs.File
	info vfs.FileInfo
}

// open opens the store's directories and records their identities.
func (d *dirCheck) open(fs vfs.FS, root string) error {
	for _, path := range [...]string{root, fs.PathJoin(root, logDir), fs.PathJoin(root, pebbleDir)} {
		dir, err := fs.OpenDir(path)
		if err != nil {
			return err
		}
		d.list = append(d.list, openDir{path: path, dir: dir})
		d.list[len(d.list)-1].info, err = dir.Stat()
		if err != nil {
			return err
		}
	}
	d.ready.Store(true)
	return nil
}

func (d *dirCheck) close() error {
	d.ready.Store(false)
	var err error
	for _, p := range d.list {
		err = errors.Join(err, p.dir.Close())
	}
	d.list = nil
	return err
}

// checkDirs checks that the store's directories and log files are still in place. The method Store.CheckFilesPresent returns the
// latest result. A process can keep writing to unlinked files, but the writes that it acknowledged would vanish when it
// exits. If a directory was moved away and is moved back, the store accepts writes again.
func (s *Store) checkDirs() error {
	if !s.dirs.ready.Load() { // The store is still opening, or is closing.
		return nil
	}
	var err error
	for _, p := range s.dirs.list {
		err = p.check(s.opts.FS)
		if err != nil {
			break
		}
	}
	if err == nil {
		err = s.log.CheckNewestSegmentExists()
	}
	if err == nil {
		if s.dirs.lost.Swap(nil) != nil {
			s.opts.Logger.Warn("the store's files are back; accepting writes again")
		}
		return nil
	}
	err = fmt.Errorf("%w: %w", ErrLost, err)
	if s.dirs.lost.Swap(&err) == nil {
		s.opts.Logger.Error("the store's files are gone; refusing writes. Data that is still readable can be saved while this process runs", "err", err)
	}
	return err
}

func (p *openDir) check(fs vfs.FS) error {
	now, err := fs.Stat(p.path)
	switch {
	case oserror.IsNotExist(err):
		return fmt.Errorf("%s was removed", p.path)
	case err != nil:
		return err
	case !sameFile(p.info, now):
		return fmt.Errorf("%s was replaced by another directory", p.path)
	}
	return nil
}

// sameFile reports whether a and b have the same device and inode. It returns true if the filesystem has no inode
// numbers.
func sameFile(a, b vfs.FileInfo) bool {
	x, ok := a.Sys().(*syscall.Stat_t)
	y, both := b.Sys().(*syscall.Stat_t)
	return !ok || !both || x.Dev == y.Dev && x.Ino == y.Ino
}

// CheckFilesPresent returns an ErrLost that names the file or directory that was removed or replaced while the store is open, or nil
// if all are in place. The store rejects writes while the result isn't nil.
func (s *Store) CheckFilesPresent() error {
	if err := s.dirs.lost.Load(); err != nil {
		return *err
	}
	return nil
}
