package store

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// openDir is a directory as it was when the store was opened. It is held open, so that the filesystem gives its number to no other.
type openDir struct {
	path string
	dir  vfs.File
	info vfs.FileInfo
}

// openPlaces takes note of where the store's files are.
func (s *Store) openPlaces() error {
	fs := s.opts.FS
	for _, path := range [...]string{s.opts.Dir, fs.PathJoin(s.opts.Dir, logDir), fs.PathJoin(s.opts.Dir, pebbleDir)} {
		dir, err := fs.OpenDir(path)
		if err != nil {
			return err
		}
		s.dirs = append(s.dirs, openDir{path: path, dir: dir})
		if s.dirs[len(s.dirs)-1].info, err = dir.Stat(); err != nil {
			return err
		}
	}
	s.placed.Store(true)
	return nil
}

func (s *Store) closePlaces() error {
	s.placed.Store(false)
	var err error
	for _, p := range s.dirs {
		err = errors.Join(err, p.dir.Close())
	}
	s.dirs = nil
	return err
}

// checkPlaces notes whether the store's files are where they were. A process can go on reading and writing files that have no name
// any more: what it acknowledged would end with it. What was moved away and back is as good as before.
func (s *Store) checkPlaces() error {
	if !s.placed.Load() { // it opens or closes
		return nil
	}
	var err error
	for _, p := range s.dirs {
		if err = p.check(s.opts.FS); err != nil {
			break
		}
	}
	if err == nil {
		err = s.log.Missing()
	}
	if err == nil {
		if s.lost.Swap(nil) != nil {
			s.opts.Logger.Warn("the store's files are back; taking writes again")
		}
		return nil
	}
	err = fmt.Errorf("%w: %w", ErrLost, err)
	if s.lost.Swap(&err) == nil {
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
	if err := s.lost.Load(); err != nil {
		return *err
	}
	return nil
}
