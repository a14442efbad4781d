package save

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/generation"
)

// A node's saves are in saves/, each a directory of its own that a new cluster can begin from. One is made under a
// name that ends in temporary, and renamed once it is whole and fsynced; one that goes is renamed back first.
const (
	// RequestedDir is the directory of the requested saves, in a data node's directory.
	RequestedDir = "saves"
	tmpSuffix    = ".tmp"
	savingDir    = "saving" + tmpSuffix
	removedDir   = "removed" + tmpSuffix

	saveTime = "20060102T150405.000Z"
	// saveMax bounds a save. What it may wait for is a flush, which a full disk holds up, and the copy of few entries.
	saveMax = 10 * time.Minute
)

// disk is a data node's directory, with methods for the saves in it.
type disk struct{ generation.Dir }

// saves returns the names of the saves, oldest first.
func (d disk) saves() ([]string, error) { return d.savesIn(d.Path(RequestedDir)) }

func (d disk) savesIn(dir string) ([]string, error) {
	names, err := d.FS.List(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list saves: %w", err)
	}
	ours := regexp.MustCompile(`^\d{8}T\d{6}\.\d{3}Z-\d+$`)
	names = slices.DeleteFunc(names, func(n string) bool { return !ours.MatchString(n) })
	slices.Sort(names)
	return names, nil
}

// pruneSaves removes the oldest beyond so many, but never the one that was just made, whatever the clock says.
func (d disk) pruneSaves(kept int, made string) error {
	names, err := d.saves()
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(n string) bool { return n == made })
	for len(names) > max(kept-1, 0) {
		if err := d.removeSave(names[0]); err != nil {
			return err
		}
		names = names[1:]
	}
	return nil
}

// removeSave takes the name first: what has it is whole.
func (d disk) removeSave(name string) error { return d.removeFrom(d.Path(RequestedDir), name) }

func (d disk) removeFrom(dir, name string) error {
	gone := d.FS.PathJoin(dir, removedDir)
	if err := d.FS.RemoveAll(gone); err != nil {
		return err
	}
	if err := d.FS.Rename(d.FS.PathJoin(dir, name), gone); err != nil {
		return err
	}
	if err := diskfile.SyncDir(d.FS, dir); err != nil {
		return err
	}
	return d.FS.RemoveAll(gone)
}

// openSaves removes what an earlier process has left half made, and returns when the newest one was made, and up to which entry.
func (d disk) openSaves() (last time.Time, index uint64, err error) {
	for _, name := range [...]string{savingDir, removedDir} {
		if err := d.FS.RemoveAll(d.Path(RequestedDir, name)); err != nil {
			return last, 0, err
		}
	}
	names, err := d.saves()
	if err != nil || len(names) == 0 {
		return last, 0, err
	}
	return parseSaveName(names[len(names)-1])
}

// parseSaveName returns when a save was made, and its last entry.
func parseSaveName(name string) (made time.Time, index uint64, err error) {
	at, to, _ := strings.Cut(name, "-")
	if index, err = strconv.ParseUint(to, 10, 64); err != nil {
		return made, 0, err
	}
	made, err = time.Parse(saveTime, at)
	return made, index, err
}

// Owns reports whether a name in a data node's directory belongs to this package.
func Owns(name string) bool { return name == RequestedDir || name == scheduledDir }

// Path returns the path of an entry in the directory of the saves.
func (m *Manager) Path(name string) string { return m.disk.Path(RequestedDir, name) }

// TempPath returns where the holder of a claim can build an entry before renaming it. A restart removes what is there.
func (m *Manager) TempPath() string { return m.Path(savingDir) }

// Names returns the entries in the directory of the saves that begin with prefix. It returns none if the directory
// can't be read.
func (m *Manager) Names(prefix string) []string {
	names, _ := m.cfg.FS.List(m.disk.Path(RequestedDir))
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) })
}

// Remove atomically removes an entry from the directory of the saves. The caller holds a claim.
func (m *Manager) Remove(name string) error { return m.disk.removeSave(name) }
