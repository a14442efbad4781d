package retention

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

const (
	// File is the name of the clock's file. A file that is out of date only delays deletions.
	File = "retention-clock.json"
	// saveEvery is the most running time that a restart forgets.
	saveEvery = time.Minute

	formatCheckEvery = 20 * time.Millisecond
)

type savedClock struct {
	RunningMs int64    `json:"running_ms"`
	Offsets   []offset `json:"offsets"`
	Checksum  string   `json:"checksum"`
}

// StoredClock is a Clock that continues across restarts.
type StoredClock struct {
	*Clock
	machine machine.Machine
	path    string
	log     *slog.Logger
}

// Open continues the clock of a node's directory. If its file is damaged, all periods begin again.
func Open(m machine.Machine, dir string, wall func() time.Time, log *slog.Logger) *StoredClock {
	path := filepath.Join(dir, File)
	saved, err := load(m, path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("the retention clock can't be read, so grace periods begin again", "file", path, "err", err)
		saved = savedClock{Offsets: []offset{{}}} // As if the clock had just stepped forward from 1970.
	}
	return &StoredClock{Clock: resume(wall, saved.RunningMs, saved.Offsets), machine: m, path: path, log: log}
}

func load(m machine.Machine, path string) (saved savedClock, err error) {
	data, err := m.ReadFile(path)
	if err != nil {
		return saved, err
	}
	if err := json.Unmarshal(data, &saved); err != nil {
		return saved, err
	}
	if !atomicfile.Sealed(&saved, &saved.Checksum) {
		return saved, errors.New("its checksum doesn't match")
	}
	return saved, nil
}

// Verify returns an error if dir has a damaged File.
func Verify(m machine.Machine, dir string) error {
	if _, err := load(m, filepath.Join(dir, File)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Run saves the clock periodically, until ctx ends. It begins as soon as formatAllows returns true, which says that the node can no
// longer return to a release that doesn't know the file.
func (c *StoredClock) Run(ctx context.Context, formatAllows func() bool) {
	for !formatAllows() {
		if !retry.Sleep(ctx, formatCheckEvery) {
			return
		}
	}
	failing := false
	for {
		err := c.save()
		if err != nil && !failing {
			c.log.Warn("the retention clock can't be saved", "file", c.path, "err", err)
		}
		failing = err != nil
		if !retry.Sleep(ctx, saveEvery) {
			return
		}
	}
}

func (c *StoredClock) save() error {
	c.mu.Lock()
	saved := savedClock{RunningMs: c.readWall()}
	saved.Offsets = slices.Clone(c.offsets)
	c.mu.Unlock()
	return atomicfile.WriteSealedOn(c.machine, c.path, &saved, &saved.Checksum)
}
