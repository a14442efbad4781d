package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/atolldb/atoll/rpc/atomicfile"
)

// The files of a restore in a data directory.
const (
	// restoringFile is written first and removed last: what a directory holds beside it means nothing.
	restoringFile = "RESTORING"
	fetchingDir   = "fetching" // the save that is fetched from a place
	fromFile      = "from.json"
	fromFormat    = 1
)

// origin is what fromFile says.
type origin struct {
	Format    int       `json:"format"`
	From      string    `json:"from"`             // absolute path of the save, or the place
	Moment    string    `json:"moment,omitempty"` // as it was given
	ClusterID string    `json:"cluster_id"`
	At        time.Time `json:"at"`
}

// openSource checks the source that this process is to begin from, before anything is made; nil: there is none, or the data
// directory was made from it already.
func (n *node) openSource(ctx context.Context) (*restoration, error) {
	c := n.config
	if c.text("from") == "" && c.text("from-at") != "" {
		return nil, fmt.Errorf("--from-at (%s): it needs --from", envName("from-at"))
	}
	if c.text("from") == "" {
		return nil, nil
	}
	wrap := func(err error) error { return fmt.Errorf("--from (%s): %w", envName("from"), err) }
	if len(c.list("join")) > 0 {
		return nil, wrap(errors.New("it begins a new cluster, and --join joins one: give one of them"))
	}
	from, begins, err := n.from()
	if err != nil {
		return nil, wrap(err)
	}
	if !begins {
		n.log.Info("the data directory was made from this save before, and goes on with its own data", "from", from)
		return nil, nil
	}
	r := &restoration{
		program: n.program, log: n.log, origin: origin{From: from, Moment: c.text("from-at")},
		acceptLoss: c.flag("from-accept-loss"), lossFlag: "--from-accept-loss",
	}
	if err := r.open(ctx, c); err != nil {
		return nil, wrap(err)
	}
	return r, nil
}

// from returns the source's path, and whether the data directory is to be made from it.
func (n *node) from() (path string, begins bool, err error) {
	if path, err = sourcePath(n.config.text("from")); err != nil {
		return "", false, err
	}
	dir, err := filepath.Abs(n.config.text("data-dir"))
	if err != nil {
		return "", false, err
	}
	begins, err = origin{From: path, Moment: n.config.text("from-at")}.begins(dir)
	return path, begins, err
}

// begins reports whether a data directory is to be made from a source, or was made from it before. A directory that holds anything else
// is refused: nobody who asks for a save is to be served other data.
func (o origin) begins(dir string) (bool, error) {
	if _, err := os.Lstat(filepath.Join(dir, restoringFile)); err == nil {
		return true, outside(o.From, dir) // cut short: it starts over
	}
	data, err := os.ReadFile(filepath.Join(dir, fromFile))
	if err == nil {
		var was origin
		switch err := json.Unmarshal(data, &was); {
		case err != nil, was.Format != fromFormat:
			return false, fmt.Errorf("data directory %s: its %s can't be read: start without --from, which takes an empty directory", dir, fromFile)
		case was.From != o.From:
			return false, fmt.Errorf("data directory %s was made from another save, %s: give an empty or a new one", dir, was.From)
		case was.Moment != o.Moment:
			return false, fmt.Errorf("data directory %s was restored to another moment, %s: give an empty or a new one", dir, cmp.Or(was.Moment, "the end of the log"))
		}
		return false, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	for _, part := range partsOfANode() {
		if entries, err := os.ReadDir(filepath.Join(dir, part)); len(entries) > 0 {
			return false, fmt.Errorf("data directory %s holds a node already: give an empty or a new one", dir)
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, err
		}
	}
	return true, outside(o.From, dir)
}

// partsOfANode are the directories that a restore makes.
func partsOfANode() []string { return []string{"meta", "data", fetchingDir} }

// outside refuses a save in what may be removed.
func outside(path, dir string) error {
	if within(path, dir) {
		return fmt.Errorf("the save is in the data directory %s: give an empty or a new one", dir)
	}
	return nil
}

// within reports whether a path is a directory's, or below it.
func within(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && rel != ".." && !strings.HasPrefix(rel, ".."+string(filepath.Separator))
}

// whole refuses a directory that a restore has left half made.
func (d *dataDir) whole() error {
	if _, err := os.Lstat(filepath.Join(d.path, restoringFile)); err == nil {
		return fmt.Errorf("data directory %s: a start with --from was cut short: repeat that start or the backup restore, or empty the directory", d.path)
	}
	return nil
}

// restore makes this process's metadata node and data node from a source.
func (n *node) restore(ctx context.Context, r *restoration) error {
	_, begins, err := n.from() // again, now that the directory is this process's alone
	if err == nil && !begins {
		err = errors.New("another process has made the data directory meanwhile: start again")
	}
	if err != nil {
		return err
	}
	r.meta, r.data, r.clusterAddr, r.httpAddr = n.dir, n.dir, n.lis.advertised.cluster, n.lis.advertised.http
	_, err = r.run(ctx)
	return err
}

// warnUnscheduled logs at each start that a restored cluster makes no backups, until it has a schedule.
func (n *node) warnUnscheduled(ctx context.Context) {
	if _, err := os.Lstat(filepath.Join(n.dir.path, fromFile)); err == nil && n.meta.LacksBackupSchedule(ctx) {
		n.log.Warn(noScheduleText)
	}
}

// empty removes the parts of a node, and the file that says they were restored.
func (d *dataDir) empty() error {
	var err error
	for _, part := range append(partsOfANode(), fromFile) {
		err = errors.Join(err, os.RemoveAll(filepath.Join(d.path, part)))
	}
	return errors.Join(err, atomicfile.SyncDir(d.path))
}
