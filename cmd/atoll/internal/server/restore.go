package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/metadata"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/atomicfile"
	"github.com/atolldb/atoll/rpc/place"
)

// restoreJob builds the data directories of a new cluster's first metadata node and first data node. The source is a
// save (a local snapshot) or a backup destination. Both directories are built from a single read of the source, so the
// metadata always matches the data. With claim set, it builds only the data directory of a node that joins a cluster.
type restoreJob struct {
	machine    machine.Machine
	region     string // Of the new cluster's first nodes.
	hold       bool   // See config.Config.UpgradeHold.
	program    *cli.Program
	log        *slog.Logger
	origin     datadir.Origin
	acceptLoss bool   // Continue even if part of the backup is missing.
	lossFlag   string // the flag that sets acceptLoss

	fetch   *datanode.Fetch // The download from a backup destination. nil if the source is a save (a local snapshot).
	save    *datanode.Save
	fetched datanode.FetchResult
	plan    *datanode.RestorePlan // nil unless a cluster of several groups is begun from a backup destination

	// These fields are only for a node that joins a cluster. meta is then the same as data.
	claim      func(ctx context.Context, requested uint32) (*atollpb.ClaimGroupResponse, error)
	group      uint32 // The configured group or 0 at first, and then the one that the cluster has named.
	joinsEmpty bool   // Another node has brought the group's data.

	meta, data            *datadir.Dir // For "atoll server", these are the same directory.
	clusterAddr, httpAddr string       // The metadata node's addresses. A later start with other addresses updates them.
}

// sourcePath returns the URL of a bucket as it is, and makes the path of a directory absolute.
func sourcePath(text string) (string, error) {
	if strings.Contains(text, "://") {
		_, err := place.Parse(text) // Validate the URL before it is logged or stored, since it may contain a secret.
		return text, err
	}
	return filepath.Abs(text)
}

// isDestination reports whether path is a backup destination rather than a save (a local snapshot).
func isDestination(m machine.Machine, path string) bool {
	info, err := m.Stat(filepath.Join(path, "backups"))
	return !filepath.IsAbs(path) || err == nil && info.IsDir()
}

// checkSource checks the restore's source as far as is possible without a data directory. A save (a local snapshot) is
// verified completely. For a backup destination, only the point in time and the access and encryption keys are checked.
func (r *restoreJob) checkSource(ctx context.Context, c *config.Config) (err error) {
	if isDestination(r.machine, r.origin.From) {
		r.fetch, err = newFetch(c, r.origin.From, r.origin.PointInTime)
		return err
	}
	if r.origin.PointInTime != "" {
		return fmt.Errorf("%s is not a backup destination, and a save can't be restored to a chosen time: give a destination, or omit the time", r.origin.From)
	}
	return r.openSave(ctx, r.origin.From)
}

func (r *restoreJob) openSave(ctx context.Context, dir string) (err error) {
	r.log.Info("checking the save, which reads all of it", "from", dir)
	r.save, err = datanode.OpenSaveOn(ctx, r.machine, dir)
	return err
}

// eachDir calls f for the data node's directory and, if it is a different one, the metadata node's. It stops at the
// first error.
func (r *restoreJob) eachDir(f func(d *datadir.Dir) error) error {
	for _, d := range slices.Compact([]*datadir.Dir{r.data, r.meta}) {
		if err := f(d); err != nil {
			return err
		}
	}
	return nil
}

// run restores the directories completely, or leaves them empty after an error. A crash leaves the RESTORING file,
// which keeps a node from starting.
func (r *restoreJob) run(ctx context.Context) (restored metadata.Restored, err error) {
	unmark := func(d *datadir.Dir) error {
		return errors.Join(r.machine.Remove(filepath.Join(d.Path, datadir.RestoringFile)), atomicfile.SyncDirOn(r.machine, d.Path))
	}
	err = r.eachDir(func(d *datadir.Dir) error {
		if err := atomicfile.WriteOn(r.machine, filepath.Join(d.Path, datadir.RestoringFile), []byte(r.origin.From+"\n")); err != nil {
			return err
		}
		return d.RemoveRestoredFiles()
	})
	if err != nil {
		return restored, err
	}
	if restored, err = r.restoreDirs(ctx); err != nil {
		if emptied := r.eachDir((*datadir.Dir).RemoveRestoredFiles); emptied != nil {
			return restored, errors.Join(err, emptied) // RESTORING stays, since the directory is incomplete.
		}
		return restored, errors.Join(err, r.eachDir(unmark))
	}
	r.origin.Format, r.origin.ClusterID, r.origin.At = datadir.OriginFormat, restored.ClusterID, time.Now().UTC()
	note, err := json.Marshal(r.origin)
	if err == nil {
		err = r.eachDir(func(d *datadir.Dir) error {
			return atomicfile.WriteOn(r.machine, filepath.Join(d.Path, datadir.OriginFile), append(note, '\n'))
		})
	}
	if err == nil {
		err = r.eachDir(unmark)
	}
	if err == nil {
		r.logResult(restored)
	}
	return restored, err
}

func (r *restoreJob) restoreDirs(ctx context.Context) (restored metadata.Restored, err error) {
	// Download to the data node's disk, so that the sstables can be hard-linked.
	fetching := filepath.Join(r.data.Path, datadir.FetchingDir)
	if r.claim != nil {
		return restored, errors.Join(r.restoreGroupDir(ctx, fetching), r.machine.RemoveAll(fetching))
	}
	var at time.Time
	if r.fetch != nil {
		at = r.fetch.At
		r.logPlan(ctx)
		if err := r.downloadBackup(ctx, fetching); err != nil {
			return restored, err
		}
	}
	meta, err := r.meta.EnsureSubdir("meta")
	if err != nil {
		return restored, err
	}
	data, err := r.data.EnsureSubdir("data")
	if err != nil {
		return restored, err
	}
	restored, err = metadata.RestoreSave(metadata.SaveConfig{
		Machine: r.machine, Dir: meta, NodeID: r.meta.NodeID, ClusterAddr: r.clusterAddr, HTTPAddr: r.httpAddr, UpgradeHold: r.hold, Region: r.region,
		AdminTokenFile: filepath.Join(r.meta.Path, datadir.AdminTokenFile), View: r.save.View(), Floor: r.save.IDUpperBound(),
		DataNodeID: r.data.NodeID, Incarnation: r.save.Incarnation(), DataHistoryID: r.save.HistoryID(), At: at, Log: r.log.With("part", "metadata"),
	})
	if err == nil {
		err = r.save.Restore(ctx, data, r.data.NodeID, restored.ClusterID)
	}
	return restored, errors.Join(err, r.machine.RemoveAll(fetching))
}

func (r *restoreJob) downloadBackup(ctx context.Context, dir string) (err error) {
	r.log.Info("fetching the backup and the archived log", "from", r.origin.From)
	if r.fetched, err = runFetch(ctx, r.program, r.fetch, dir); err != nil {
		return err
	}
	if missing := missingFrom(r.fetched, r.fetch.At); missing != "" && !r.acceptLoss {
		return fmt.Errorf("%w: %s; nothing was restored: %s restores the available data, up to %s", cli.ErrIncomplete, missing, r.lossFlag, units.FormatTime(r.fetched.CompleteUntil()))
	} else if missing != "" {
		r.log.Warn("the restore is incomplete: " + missing)
	}
	if !r.fetched.PromotedAt.IsZero() {
		r.log.Warn(promotionText(r.fetched.PromotedAt, r.fetched.CutOffAt))
	}
	r.log.Info(reachedText(r.fetched), "backup", r.fetched.Name)
	return r.openSave(ctx, dir)
}

func (r *restoreJob) logResult(restored metadata.Restored) {
	if r.joinsEmpty {
		r.log.Info("another node has restored the group's data, so this node joins empty and syncs from it", "group", r.group)
		return
	}
	defer r.logUnservedNamespaces()
	if r.claim != nil {
		r.log.Info("restored the data of a group", "from", r.origin.From, "group", r.group)
		return
	}
	r.log.Info("began a new cluster from a save", "from", r.origin.From, "cluster", restored.ClusterID, "view", restored.BackupRevision, "goes_on_above", restored.Revision,
		"namespaces", restored.Namespaces, "tokens", restored.Tokens, "admin_token_file", filepath.Join(r.meta.Path, datadir.AdminTokenFile))
	r.log.Warn("changes after the save are not restored: tokens that were revoked since then are valid here; review ns list and token list")
	if len(restored.InGrace) > 0 {
		r.log.Warn("the save has deleted namespaces, which ns undelete can restore", "namespaces", namesInGrace(restored), "kept_until", restored.InGrace[0].PurgeAt)
	}
	for _, n := range r.save.MissingNamespaceRecords() {
		r.log.Warn("adopted the data of a namespace whose name and tokens weren't backed up: use ns rename and token create, or ns delete", "namespace", n.Name, "namespace_id", n.Id)
	}
}
