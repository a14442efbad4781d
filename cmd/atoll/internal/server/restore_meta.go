package server

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/metadata"
)

// MetaRestoreCommand builds the "atoll meta restore" command.
func MetaRestoreCommand(p *cli.Program) *cobra.Command {
	var floor uint64
	var source metaSource
	c := p.Command("restore FILE|PLACE", "Rebuild a lost metadata service from a backup, as one node with a new data directory", cobra.ExactArgs(1),
		storageKeys("data-dir", "node-id", "cluster-addr", "http-addr", "region", "log-level", "log-format"),
		func(ctx context.Context, c *config.Config, args []string) (err error) {
			if floor == 0 {
				return errors.New("--floor is missing: give the highest metadata revision that any data node has seen (view_revision in the output of INFO node), or a number above it")
			}
			backup, skipped, err := source.open(ctx, p, c, args[0])
			if err != nil {
				return err
			}
			defer backup.Close()
			d, err := datadir.Open(c.Machine, c.Text("data-dir"), c.Text("node-id"))
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, d.Close()) }()
			if err := d.CheckComplete(); err != nil {
				return err
			}
			dir, err := d.EnsureSubdir("meta")
			if err != nil {
				return err
			}
			token := filepath.Join(d.Path, datadir.AdminTokenFile)
			r, err := metadata.Restore(metadata.RestoreConfig{
				Machine: c.Machine, Dir: dir, NodeID: d.NodeID, ClusterAddr: c.Text("cluster-addr"), HTTPAddr: c.Text("http-addr"),
				AdminTokenFile: token, Region: c.Text("region"), Backup: backup, Floor: floor, Log: newLog(c, p.Stderr),
			})
			if err != nil {
				return err
			}
			if err := printRestoredMeta(p, c, r, token); err != nil {
				return err
			}
			if skipped > 0 {
				return fmt.Errorf("%w: the service is rebuilt, but not from the newest backup (newer backups without its state: %d)", cli.ErrIncomplete, skipped)
			}
			return nil
		})
	c.Long = c.Short + `.

Use this only if the metadata service can't be recovered. If a majority of its nodes still have their disks, start them
instead. If only a minority do, atoll meta salvage makes a backup from one of them that is newer than any other.

FILE comes from atoll meta backup or atoll meta salvage. PLACE is the destination of a backup schedule that has a
metadata key, and needs both --meta-key-file and the backup key.

The rebuilt service calls the data nodes, and takes them over from any old one. Nodes that have seen the restore reject an
old metadata node that comes back, but its certificate is still valid, so wipe its directory.

--floor must be at least the highest revision that any data node has seen (view_revision in INFO node). New ids and
revisions start above it, so none is reused.

If the cluster has several regions, --region must name the one that this node is in. It becomes the active region. The
groups keep their primaries, so use atoll group set-primary --accept-loss for each group whose primary is lost.

Afterwards, start atoll meta (or atoll server) on the new directory. Point the data nodes' --join at it, and add other
metadata nodes with --join as in a new cluster. The backup's invitations are dropped. Its admin tokens still work, and a
new one is written to the data directory.`
	c.Flags().Uint64Var(&floor, "floor", 0, "the highest revision that was handed out before, or a number above it")
	c.Flags().StringVar(&source.keyFile, "meta-key-file", "", "file with the secret metadata key of the backups in PLACE")
	c.Flags().StringVar(&source.at, "at", "", "use the last backup in PLACE up to this time, such as '2 hours ago' (default: the newest)")
	return c
}

func printRestoredMeta(p *cli.Program, c *config.Config, r metadata.Restored, tokenFile string) error {
	fmt.Fprintf(p.Stderr, "atoll: every change after revision %d is lost. Tokens revoked and data nodes removed since then are accepted again, and namespaces created since then are unknown. "+
		"Namespaces purged since then are back without their data: delete and recreate them. Review ns list, token list and node list first.\n", r.BackupRevision)
	if len(r.InGrace) > 0 {
		fmt.Fprintf(p.Stderr, "atoll: these namespaces are deleted in the backup, but may have been undeleted since: %s. Their data is retained until at least %s: "+
			"use ns undelete for those that you want to keep.\n",
			namesInGrace(r), r.InGrace[0].PurgeAt.Format(time.DateTime))
	}
	t := cli.Row([]string{"CLUSTER", "BACKUP", "GOES ON ABOVE", "NAMESPACES", "TOKENS", "ADMIN TOKEN"}, r.ClusterID, r.BackupRevision, r.Revision, r.Namespaces, r.Tokens, tokenFile)
	return p.Print(c, r, t)
}

// namesInGrace lists, on one line, the restored namespaces that are deleted but can still be undeleted.
func namesInGrace(r metadata.Restored) string {
	const most = 100
	var names []string
	for _, n := range r.InGrace[:min(len(r.InGrace), most)] {
		names = append(names, fmt.Sprintf("%s (%d)", n.Name, n.ID))
	}
	if more := len(r.InGrace) - most; more > 0 {
		names = append(names, fmt.Sprintf("and %d more (ns list --deleted)", more))
	}
	return strings.Join(names, ", ")
}
