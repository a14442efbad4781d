package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

// MoveDataAway moves the "data" subdirectory into a new replaced-* directory inside d, and returns the new directory's
// path. The move is a single rename, so it is crash-safe, and the call can be repeated after a crash. It works on a
// full disk, since it creates only a directory and a hard link.
func (d *Dir) MoveDataAway(now time.Time) (string, error) {
	moved := filepath.Join(d.Path, ReplacedPrefix+now.UTC().Format("20060102T150405Z"))
	err := d.removeEmptyReplaced()
	if err == nil {
		err = d.Machine.Mkdir(moved, 0o700)
	}
	if err == nil {
		if err = d.copyMarkerTo(moved); err == nil {
			err = d.Machine.Rename(filepath.Join(d.Path, "data"), filepath.Join(moved, "data"))
		}
		if err != nil {
			// Remove only what this call has created.
			_ = errors.Join(d.Machine.Remove(filepath.Join(moved, MarkerFile)), d.Machine.Remove(moved))
		}
	}
	if err == nil {
		err = errors.Join(atomicfile.SyncDirOn(d.Machine, moved), atomicfile.SyncDirOn(d.Machine, d.Path))
	}
	if err != nil {
		return "", d.moveError(err)
	}
	return moved, nil
}

// copyMarkerTo gives dir this node's marker file. It tries a hard link first, which needs no disk space.
func (d *Dir) copyMarkerTo(dir string) error {
	if d.Machine.Link(filepath.Join(d.Path, MarkerFile), filepath.Join(dir, MarkerFile)) == nil {
		return nil
	}
	return d.writeMarker(dir)
}

// replacedDirs returns the directories that MoveDataAway has created, newest first.
func (d *Dir) replacedDirs() []string {
	entries, _ := d.Machine.ReadDir(d.Path) // An unreadable directory counts as empty.
	var list []string
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), ReplacedPrefix) {
			list = append(list, filepath.Join(d.Path, entry.Name()))
		}
	}
	slices.Reverse(list)
	return list
}

// NewestReplacedDir returns the newest directory that holds data moved by MoveDataAway, or "" if there is none.
func (d *Dir) NewestReplacedDir() string {
	for _, dir := range d.replacedDirs() {
		if _, err := d.Machine.Stat(filepath.Join(dir, "data")); err == nil {
			return dir
		}
	}
	return ""
}

// removeEmptyReplaced removes the replaced-* directories that hold no data, because an earlier call was interrupted or
// the operator has moved the data back.
func (d *Dir) removeEmptyReplaced() error {
	for _, dir := range d.replacedDirs() {
		list, err := d.Machine.ReadDir(dir)
		if err != nil { // Skip a plain file, or another user's directory.
			continue
		}
		if slices.ContainsFunc(list, func(e fs.DirEntry) bool { return e.Name() != MarkerFile && e.Name() != MarkerFile+".tmp" }) {
			continue
		}
		for _, e := range list {
			err = errors.Join(err, d.Machine.Remove(filepath.Join(dir, e.Name())))
		}
		if err = errors.Join(err, d.Machine.Remove(dir)); err != nil {
			return err
		}
	}
	return nil
}

// TestRename renames the data subdirectory and renames it back, to check that MoveDataAway can work. If the process dies
// in between, RecoverFromTestRename repairs the directory.
func (d *Dir) TestRename() error {
	if err := d.Machine.Rename(filepath.Join(d.Path, "data"), filepath.Join(d.Path, ProbeDir)); err != nil {
		return d.moveError(err)
	}
	return d.RecoverFromTestRename()
}

// RecoverFromTestRename moves the data back after an interrupted TestRename. Every process must call it before it uses the data
// subdirectory.
func (d *Dir) RecoverFromTestRename() error {
	err := d.Machine.Rename(filepath.Join(d.Path, ProbeDir), filepath.Join(d.Path, "data"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = atomicfile.SyncDirOn(d.Machine, d.Path)
	}
	if err != nil {
		return fmt.Errorf("move the node's data back from %s, where atoll node replace-data left it: %w", filepath.Join(d.Path, ProbeDir), err)
	}
	return nil
}

// moveError adds advice to an error from moving the data.
func (d *Dir) moveError(err error) error {
	switch {
	case errors.Is(err, fs.ErrPermission):
		err = fmt.Errorf("%w: run the command as the owner of %s", config.StripPath(err), d.Path)
	case errors.Is(err, syscall.EBUSY), errors.Is(err, syscall.EXDEV):
		err = fmt.Errorf("%w: if %s is a mount point, mount an empty directory there manually, and keep the old one", err, filepath.Join(d.Path, "data"))
	}
	return fmt.Errorf("move the node's data away: %w", err)
}

// ReplacedPrefix is the name prefix of the directories that hold the old data after "atoll node replace-data". Each is
// a valid data directory, so "atoll debug verify" can check it.
const ReplacedPrefix = "replaced-"

// ProbeDir is the temporary name of the data subdirectory during TestRename.
const ProbeDir = "data.trying"
