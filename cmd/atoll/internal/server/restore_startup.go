package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
)

// openSource checks the source that this process is to begin from, before anything is made; nil: there is none, or the data
// directory was made from it already.
func (n *node) openSource(ctx context.Context) (*restoreJob, error) {
	c := n.config
	if c.Text("from") == "" && c.Text("from-at") != "" {
		return nil, fmt.Errorf("--from-at (%s) needs --from", config.EnvName("from-at"))
	}
	if c.Text("from") == "" {
		return nil, nil
	}
	wrap := func(err error) error { return fmt.Errorf("--from (%s): %w", config.EnvName("from"), err) }
	if len(c.List("join")) > 0 {
		return nil, wrap(errors.New("--from starts a new cluster, and --join joins an existing one: give one of them"))
	}
	from, begins, err := n.restoreSource()
	if err != nil {
		return nil, wrap(err)
	}
	if !begins {
		n.log.Info("the data directory was already restored from this save, and continues with its own data", "from", from)
		return nil, nil
	}
	r := &restoreJob{
		program: n.program, log: n.log, origin: datadir.Origin{From: from, Moment: c.Text("from-at")},
		acceptLoss: c.Bool("from-accept-loss"), lossFlag: "--from-accept-loss",
	}
	if err := r.open(ctx, c); err != nil {
		return nil, wrap(err)
	}
	return r, nil
}

// restoreSource returns the source's path, and whether the data directory is to be made from it.
func (n *node) restoreSource() (path string, begins bool, err error) {
	if path, err = sourcePath(n.config.Text("from")); err != nil {
		return "", false, err
	}
	dir, err := filepath.Abs(n.config.Text("data-dir"))
	if err != nil {
		return "", false, err
	}
	begins, err = datadir.Origin{From: path, Moment: n.config.Text("from-at")}.NeedsRestore(dir)
	return path, begins, err
}

// restore makes this process's metadata node and data node from a source.
func (n *node) restore(ctx context.Context, r *restoreJob) error {
	_, begins, err := n.restoreSource() // again, now that the directory is this process's alone
	if err == nil && !begins {
		err = errors.New("another process has initialized the data directory in the meantime: start again")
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
	if _, err := os.Lstat(filepath.Join(n.dir.Path, datadir.OriginFile)); err == nil && n.meta.LacksBackupSchedule(ctx) {
		n.log.Warn(noScheduleText)
	}
}
