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
	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
)

// Each save is a directory from which a new cluster can start. A save is built under a name that ends in .tmp, and
// renamed once it is complete and fsynced. To remove a save, it is first renamed to a .tmp name, so a directory with a
// final name is always complete.
const (
	// RequestedDir is the subdirectory of a data node's directory for the saves that SAVE and BGSAVE make.
	RequestedDir = "saves"
	tmpSuffix    = ".tmp"
	savingDir    = "saving" + tmpSuffix
	removedDir   = "removed" + tmpSuffix

	saveTime = "20060102T150405.000Z"
	// saveMax is the timeout of a save. A save only waits for the write buffers to be flushed, which a full disk can
	// block, and for a short piece of the log to be copied.
	saveMax = 10 * time.Minute
)

// disk is a data node's directory, with methods for the saves in it.
type disk struct{ generation.Dir }

// requestedSaves returns the names of the saves that SAVE and BGSAVE made, oldest first.
func (d disk) requestedSaves() ([]string, error) { return d.savesIn(d.Path(RequestedDir)) }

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

// pruneSaves removes the oldest saves of SAVE and BGSAVE until at most retain are left. It never removes the new save,
// whose name is in made, even if the clock was set back.
func (d disk) pruneSaves(retain int, made string) error {
	names, err := d.requestedSaves()
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(n string) bool { return n == made })
	for ; len(names) > max(retain-1, 0); names = names[1:] {
		if err := d.removeFrom(d.Path(RequestedDir), names[0]); err != nil {
			return err
		}
	}
	return nil
}

// removeFrom removes a save from dir. It renames the save first, so that a crash leaves no partial save under a valid
// name.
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

// recoverSaves removes the temporary directories of an earlier process. It returns the time and the last log index of the
// newest requested save.
func (d disk) recoverSaves() (last time.Time, index uint64, err error) {
	for _, name := range [...]string{savingDir, removedDir} {
		if err := d.FS.RemoveAll(d.Path(RequestedDir, name)); err != nil {
			return last, 0, err
		}
	}
	names, err := d.requestedSaves()
	if err != nil || len(names) == 0 {
		return last, 0, err
	}
	return parseSaveName(names[len(names)-1])
}

// parseSaveName returns the time and the last log index that a save's name encodes.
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

// Path returns the path of a name in the saves/ directory.
func (m *Manager) Path(name string) string { return m.disk.Path(RequestedDir, name) }

// TempPath returns a scratch path in saves/, in which to build a directory before renaming it. The caller must have
// called ClaimDir. A restart removes the path.
func (m *Manager) TempPath() string { return m.Path(savingDir) }

// ListByPrefix returns the names in saves/ that begin with prefix, or nothing if the directory can't be read.
func (m *Manager) ListByPrefix(prefix string) []string {
	names, _ := m.cfg.FS.List(m.disk.Path(RequestedDir))
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) })
}

// Remove atomically removes a subdirectory of saves/. The caller must have called ClaimDir.
func (m *Manager) Remove(name string) error {
	return m.disk.removeFrom(m.disk.Path(RequestedDir), name)
}
