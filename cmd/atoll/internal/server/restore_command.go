package server

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/rpc/ident"
)

// noScheduleText is the warning of a restored cluster without a backup schedule. The schedule is not restored, because
// the original cluster may still write to that destination.
const noScheduleText = "this cluster was restored and has no backup schedule: set a new destination with atoll backup schedule --to PLACE"

// BackupRestoreCommand builds the "atoll backup restore" command.
func BackupRestoreCommand(p *cli.Program) *cobra.Command {
	var metaDir, metaID, when string
	var acceptLoss, dryRun bool
	c := p.Command("restore PLACE|SAVE", "Restore a backup into the data directories of a new cluster's first metadata node and data node", cobra.ExactArgs(1),
		storageKeys("data-dir", "node-id", "region", "log-level", "log-format"),
		func(ctx context.Context, c *config.Config, args []string) (err error) {
			if dryRun {
				return printPlan(ctx, p, c, args[0], when, acceptLoss)
			}
			if metaDir == "" {
				return errors.New("--meta-dir is missing: give the data directory of the metadata node; to run the metadata node and the data node in one process, use atoll server --from")
			}
			if err := ident.Check(metaID); metaID != "" && err != nil {
				return fmt.Errorf("--meta-node-id: %w", err)
			}
			restrictUmask(c.Machine)
			r := &restoreJob{
				region:  c.Text("region"),
				machine: c.Machine, hold: c.UpgradeHold, program: p, log: newLog(c, p.Stderr), origin: datadir.Origin{PointInTime: when}, acceptLoss: acceptLoss, lossFlag: "--accept-loss",
				clusterAddr: c.Text("cluster-addr"), httpAddr: c.Text("http-addr"),
			}
			if r.origin.From, err = sourcePath(args[0]); err != nil {
				return err
			}
			if err := r.checkBothDirs(metaDir, c.Text("data-dir")); err != nil {
				return err
			}
			if err := r.checkSource(ctx, c); err != nil {
				return err
			}
			if r.data, err = datadir.Open(c.Machine, c.Text("data-dir"), c.Text("node-id")); err != nil {
				return err
			}
			defer func() { err = errors.Join(err, r.data.Close()) }()
			if r.meta, err = datadir.Open(c.Machine, metaDir, metaID); err != nil {
				return err
			}
			defer func() { err = errors.Join(err, r.meta.Close()) }()
			return restorePair(ctx, p, c, r)
		})
	c.Long = c.Short + `.

This is atoll server --from for separate atoll meta and atoll data processes. It reads a backup destination (PLACE) as
backup fetch does, or a SAVE, and fills two empty data directories. Run it on the data node's machine, and move the
small --meta-dir to the metadata node's machine. Then start both as the first nodes of a cluster. The data node needs a
join token, like any later node, and no data is served until it runs.

If the destination is incomplete, nothing is restored and the exit code is 5, unless --accept-loss is given.

If the cluster had several groups, this logs a plan for all of them, and restores the metadata and group 1. Then start
every data node with --from PLACE: the cluster gives it a group, and the point in time. The exit code is also 5 if a
namespace is in no backup, or will need atoll ns assign.`
	flags := c.Flags()
	flags.StringVar(&metaDir, "meta-dir", "", "data directory of the metadata node; --data-dir is the data node's")
	flags.StringVar(&metaID, "meta-node-id", "", "id of the metadata node; --node-id is the data node's (default: generated)")
	flags.StringVar(&when, "at", "", atHelp)
	flags.BoolVar(&acceptLoss, "accept-loss", false, "restore the available data even if the archived log has a gap or ends before --at")
	flags.BoolVar(&dryRun, "dry-run", false, "print the plan for each group of a backup destination, and restore nothing")
	return c
}

// checkBothDirs checks that the two directories are separate, and that both still need to be restored.
func (r *restoreJob) checkBothDirs(metaDir, dataDir string) error {
	var paths [2]string
	for i, dir := range [...]string{metaDir, dataDir} {
		err := datadir.CheckExpanded(r.machine, dir, r.log)
		if err == nil {
			paths[i], err = filepath.Abs(dir)
		}
		if err != nil {
			return err
		}
		if needsRestore, err := r.origin.NeedsRestore(r.machine, paths[i]); err != nil {
			return err
		} else if !needsRestore {
			return fmt.Errorf("data directory %s was restored from this source already: start its node, or use an empty or new directory", dir)
		}
	}
	if datadir.Within(paths[0], paths[1]) || datadir.Within(paths[1], paths[0]) {
		return errors.New("--meta-dir and --data-dir are one directory, or one contains the other: use two separate directories, or atoll server --from")
	}
	return nil
}

func restorePair(ctx context.Context, p *cli.Program, c *config.Config, r *restoreJob) error {
	if err := r.checkBothDirs(r.meta.Path, r.data.Path); err != nil { // again, now that they are locked
		return err
	}
	restored, err := r.run(ctx)
	if err != nil {
		return err
	}
	r.log.Warn(noScheduleText)
	token := filepath.Join(r.meta.Path, datadir.AdminTokenFile)
	t := cli.Row([]string{"CLUSTER", "METADATA NODE", "DATA NODE", "NAMESPACES", "TOKENS", "ADMIN TOKEN"},
		restored.ClusterID, r.meta.NodeID, r.data.NodeID, restored.Namespaces, restored.Tokens, token)
	out := map[string]any{
		"cluster_id": restored.ClusterID, "meta_node_id": r.meta.NodeID, "node_id": r.data.NodeID,
		"namespaces": restored.Namespaces, "tokens": restored.Tokens, "admin_token_file": token,
	}
	if r.fetch != nil {
		out["reached_at"] = r.fetched.CompleteUntil().UTC()
	}
	unserved := r.save.UnservedNamespaces()
	if len(unserved) > 0 {
		out["unserved_namespaces"] = unserved
	}
	if r.plan != nil {
		out["plan"] = r.plan
		return errors.Join(p.Print(c, out, t), missingFromPlan(*r.plan))
	}
	if err := p.Print(c, out, t); err != nil || !slices.ContainsFunc(unserved, r.lacksOwnerCopy) {
		return err
	}
	return fmt.Errorf("%w: the directories are usable, but some namespaces refuse commands until the group that has their data is restored, "+
		"or they are assigned to a group; the log names them", cli.ErrIncomplete)
}
