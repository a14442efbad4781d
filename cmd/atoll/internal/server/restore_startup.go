package server

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
)

// openRestoreSource checks the source in --from before anything is created. It returns nil if --from is not set, or if the
// data directory was already restored from that source.
func (n *node) openRestoreSource(ctx context.Context, meta bool) (*restoreJob, error) {
	c := n.config
	if c.Text("from") == "" && c.Text("from-at") != "" {
		return nil, fmt.Errorf("--from-at (%s) needs --from", config.EnvName("from-at"))
	}
	if c.Text("from") == "" {
		return nil, nil
	}
	if meta && len(c.List("join")) > 0 {
		return nil, config.KeyError("from", errors.New("--from starts a new cluster, and --join joins an existing one: give one of them"))
	}
	from, needsRestore, err := n.restoreSourcePath()
	if err != nil {
		return nil, config.KeyError("from", err)
	}
	if !needsRestore {
		n.log.Info("the data directory was already restored from this save, and continues with its own data", "from", from)
		return nil, nil
	}
	r := &restoreJob{
		region:  c.Text("region"),
		machine: c.Machine, hold: c.UpgradeHold, program: n.program, log: n.log, origin: datadir.Origin{From: from, PointInTime: c.Text("from-at")},
		acceptLoss: c.Bool("from-accept-loss"), lossFlag: "--from-accept-loss",
	}
	if !meta {
		r.claim, r.group = n.askWhichGroupToJoin, uint32(c.Int("group"))
	}
	if err := r.checkSource(ctx, c); err != nil {
		return nil, config.KeyError("from", err)
	}
	return r, nil
}

// restoreSourcePath returns the path of --from, and whether the data directory still needs to be restored from it.
func (n *node) restoreSourcePath() (path string, needsRestore bool, err error) {
	if path, err = sourcePath(n.config.Text("from")); err != nil {
		return "", false, err
	}
	dir, err := filepath.Abs(n.config.Text("data-dir"))
	if err != nil {
		return "", false, err
	}
	origin := datadir.Origin{From: path, PointInTime: n.config.Text("from-at")}
	origin.AnyTime = origin.PointInTime == "" && len(n.config.List("join")) > 0
	needsRestore, err = origin.NeedsRestore(n.config.Machine, dir)
	return path, needsRestore, err
}

// restore runs a restore into this process's data directory.
func (n *node) restore(ctx context.Context, r *restoreJob) error {
	_, needsRestore, err := n.restoreSourcePath() // Check again, now that the directory is locked.
	if err == nil && !needsRestore {
		err = errors.New("another process has initialized the data directory in the meantime: start again")
	}
	if err != nil {
		return err
	}
	r.meta, r.data, r.clusterAddr, r.httpAddr = n.dir, n.dir, n.lis.advertised.cluster, n.lis.advertised.http
	_, err = r.run(ctx)
	return err
}

// warnNoBackupSchedule logs at each start that a restored cluster makes no backups, until it has a schedule.
func (n *node) warnNoBackupSchedule(ctx context.Context) {
	if _, err := n.config.Machine.Lstat(filepath.Join(n.dir.Path, datadir.OriginFile)); err == nil && n.meta.LacksBackupSchedule(ctx) {
		n.log.Warn(noScheduleText)
	}
}
