package datadir

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

// The files of a restore in a data directory.
const (
	// RestoringFile is written first and removed last. While it exists, the rest of the directory is incomplete.
	RestoringFile = "RESTORING"
	FetchingDir   = "fetching" // Temporary directory for the snapshot that is downloaded from a backup destination.
	OriginFile    = "from.json"
	OriginFormat  = 1
)

// Origin is the content of OriginFile. It records the source that a data directory was restored from.
type Origin struct {
	Format      int       `json:"format"`
	From        string    `json:"from"`             // Absolute path of a save (a local snapshot), or a backup destination.
	PointInTime string    `json:"moment,omitempty"` // as the user wrote it
	ClusterID   string    `json:"cluster_id"`
	At          time.Time `json:"at"`
	// AnyTime makes NeedsRestore accept every point in time, for a data node that leaves it to its cluster.
	AnyTime bool `json:"-"`
}

// NeedsRestore returns true if dir must be restored from this origin, and false if it already was. It fails if dir
// holds any other data, which must not be served in place of the requested source.
func (o Origin) NeedsRestore(m machine.Machine, dir string) (bool, error) {
	if _, err := m.Lstat(filepath.Join(dir, RestoringFile)); err == nil {
		return true, checkOutside(o.From, dir) // An interrupted restore starts over.
	}
	data, err := m.ReadFile(filepath.Join(dir, OriginFile))
	if err == nil {
		var was Origin
		switch err := json.Unmarshal(data, &was); {
		case err != nil, was.Format != OriginFormat:
			return false, fmt.Errorf("data directory %s: its %s can't be read: to use the data that is there, start without --from; to restore again, use an empty or new directory", dir, OriginFile)
		case was.From != o.From:
			return false, fmt.Errorf("data directory %s was made from another save, %s: use an empty or new directory", dir, was.From)
		case was.PointInTime != o.PointInTime && !o.AnyTime:
			return false, fmt.Errorf("data directory %s was restored to another point in time, %s: use an empty or new directory", dir, cmp.Or(was.PointInTime, "the end of the log"))
		}
		return false, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	for _, part := range nodeSubdirs() {
		if entries, err := m.ReadDir(filepath.Join(dir, part)); len(entries) > 0 {
			return false, fmt.Errorf("data directory %s already holds a node's data: use an empty or new directory", dir)
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, err
		}
	}
	return true, checkOutside(o.From, dir)
}

// nodeSubdirs are the directories that a restore makes.
func nodeSubdirs() []string { return []string{"meta", "data", FetchingDir} }

// checkOutside rejects a restore source inside the data directory, since the restore may delete the directory's
// contents.
func checkOutside(path, dir string) error {
	if Within(path, dir) {
		return fmt.Errorf("the source of the restore is in the data directory %s, where the restore could delete it: use another data directory, empty or new", dir)
	}
	return nil
}

// Within reports whether path is dir or lies below it.
func Within(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && rel != ".." && !strings.HasPrefix(rel, ".."+string(filepath.Separator))
}

// CheckComplete fails if the directory was left by an interrupted restore.
func (d *Dir) CheckComplete() error {
	if _, err := d.Machine.Lstat(filepath.Join(d.Path, RestoringFile)); err == nil {
		return fmt.Errorf("data directory %s: a restore into this directory was interrupted: start the node with --from again, repeat atoll backup restore, or empty the directory", d.Path)
	}
	return nil
}

// RemoveRestoredFiles removes the subdirectories that a restore creates, and OriginFile.
func (d *Dir) RemoveRestoredFiles() error {
	var err error
	for _, part := range append(nodeSubdirs(), OriginFile) {
		err = errors.Join(err, d.Machine.RemoveAll(filepath.Join(d.Path, part)))
	}
	return errors.Join(err, atomicfile.SyncDirOn(d.Machine, d.Path))
}
