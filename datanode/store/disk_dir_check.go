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
	ready atomic.Bool           // list is complete.
	lost  atomic.Pointer[error] // Why the open files are no longer those in Options.Dir, or nil.
}

// openDir is a directory as it was when the store was opened. It is held open, so that the filesystem gives its number to no other.
type openDir struct {
	path string
	dir  vfs.File
	info vfs.FileInfo
}

// open takes note of where the store's files are.
func (d *dirCheck) open(fs vfs.FS, root string) error {
	for _, path := range [...]string{root, fs.PathJoin(root, logDir), fs.PathJoin(root, pebbleDir)} {
		dir, err := fs.OpenDir(path)
		if err != nil {
			return err
		}
		d.list = append(d.list, openDir{path: path, dir: dir})
		if d.list[len(d.list)-1].info, err = dir.Stat(); err != nil {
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

// checkDirs notes whether the store's files are where they were. A process can go on reading and writing files that have no name
// any more: what it acknowledged would end with it. What was moved away and back is as good as before.
func (s *Store) checkDirs() error {
	if !s.dirs.ready.Load() { // it opens or closes
		return nil
	}
	var err error
	for _, p := range s.dirs.list {
		if err = p.check(s.opts.FS); err != nil {
			break
		}
	}
	if err == nil {
		err = s.log.Missing()
	}
	if err == nil {
		if s.dirs.lost.Swap(nil) != nil {
			s.opts.Logger.Warn("the store's files are back; taking writes again")
		}
		return nil
	}
	err = fmt.Errorf("%w: %w", ErrLost, err)
	if s.dirs.lost.Swap(&err) == nil {
		s.opts.Logger.Error("the store's files are gone; refusing writes. What this process still reads can be saved as long as it runs", "err", err)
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

// sameFile says whether two files are one, as far as the filesystem tells.
func sameFile(a, b vfs.FileInfo) bool {
	x, ok := a.Sys().(*syscall.Stat_t)
	y, both := b.Sys().(*syscall.Stat_t)
	return !ok || !both || x.Dev == y.Dev && x.Ino == y.Ino
}

// Lost returns which of the store's files were removed or replaced while it is open, if any: it takes no writes then.
func (s *Store) Lost() error {
	if err := s.dirs.lost.Load(); err != nil {
		return *err
	}
	return nil
}
