package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

// MoveDataAway moves the rows into a data directory of their own inside of this one, and returns its path. The rows are moved by one rename, so they are at
// one place or the other whenever the process ends, and a call after that goes on. A full disk suffices: all that is made is a directory and a link.
func (d *Dir) MoveDataAway(now time.Time) (string, error) {
	kept := filepath.Join(d.Path, ReplacedPrefix+now.UTC().Format("20060102T150405Z"))
	err := d.removeEmptyReplaced()
	if err == nil {
		err = os.Mkdir(kept, 0o700)
	}
	if err == nil {
		if err = d.markCopy(kept); err == nil {
			err = os.Rename(filepath.Join(d.Path, "data"), filepath.Join(kept, "data"))
		}
		if err != nil {
			_ = errors.Join(os.Remove(filepath.Join(kept, MarkerFile)), os.Remove(kept)) // never more than what was made here
		}
	}
	if err == nil {
		err = errors.Join(atomicfile.SyncDir(kept), atomicfile.SyncDir(d.Path))
	}
	if err != nil {
		return "", d.moveError(err)
	}
	return kept, nil
}

// markCopy marks a directory as this node's data directory. A link takes no space, which a new file does.
func (d *Dir) markCopy(dir string) error {
	if os.Link(filepath.Join(d.Path, MarkerFile), filepath.Join(dir, MarkerFile)) == nil {
		return nil
	}
	mark, err := json.Marshal(marker{Format: markerFormat, NodeID: d.NodeID})
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(dir, MarkerFile), append(mark, '\n'))
}

// replaced returns the directories of what was put aside, the newest first.
func (d *Dir) replaced() []string {
	list, _ := filepath.Glob(filepath.Join(d.Path, ReplacedPrefix+"*")) // the pattern is good
	slices.Sort(list)
	slices.Reverse(list)
	return list
}

// LastReplaced returns the newest directory with rows that were put aside, empty if there is none.
func (d *Dir) LastReplaced() string {
	for _, dir := range d.replaced() {
		if _, err := os.Stat(filepath.Join(dir, "data")); err == nil {
			return dir
		}
	}
	return ""
}

// removeEmptyReplaced removes the directories that a call has left which ended before it had moved the rows, or whose rows were moved back.
func (d *Dir) removeEmptyReplaced() error {
	for _, dir := range d.replaced() {
		list, err := os.ReadDir(dir)
		if err != nil { // a file that somebody has put there, or a directory of another user's: nothing that this call needs
			continue
		}
		if slices.ContainsFunc(list, func(e fs.DirEntry) bool { return e.Name() != MarkerFile && e.Name() != MarkerFile+".tmp" }) {
			continue
		}
		for _, e := range list {
			err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
		}
		if err = errors.Join(err, os.Remove(dir)); err != nil {
			return err
		}
	}
	return nil
}

// ProbeMove moves the rows away and back, and so finds out whether they can be put aside. If the process ends in between, UndoProbe goes on.
func (d *Dir) ProbeMove() error {
	if err := os.Rename(filepath.Join(d.Path, "data"), filepath.Join(d.Path, ProbeDir)); err != nil {
		return d.moveError(err)
	}
	return d.UndoProbe()
}

// UndoProbe ends a ProbeMove that was cut short. Every process that is to find the rows calls it first.
func (d *Dir) UndoProbe() error {
	err := os.Rename(filepath.Join(d.Path, ProbeDir), filepath.Join(d.Path, "data"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = atomicfile.SyncDir(d.Path)
	}
	if err != nil {
		return fmt.Errorf("move the node's data back, which node replace-data has left in %s: %w", filepath.Join(d.Path, ProbeDir), err)
	}
	return nil
}

// moveError says why the rows stay where they are.
func (d *Dir) moveError(err error) error {
	switch {
	case errors.Is(err, fs.ErrPermission):
		err = fmt.Errorf("%w: run the command as the owner of %s", config.StripPath(err), d.Path)
	case errors.Is(err, syscall.EBUSY), errors.Is(err, syscall.EXDEV):
		err = fmt.Errorf("%w: if %s is a mount point, mount an empty directory there manually, and keep the old one", err, filepath.Join(d.Path, "data"))
	}
	return fmt.Errorf("move the node's data away: %w", err)
}

// ReplacedPrefix begins the names of the directories that keep what replace-data has put aside. Each is a data directory itself, so that debug
// verify can look into it.
const ReplacedPrefix = "replaced-"

// ProbeDir is where ProbeMove has the rows for a moment.
const ProbeDir = "data.trying"
