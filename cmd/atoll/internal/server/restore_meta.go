package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/metadata"
)

func metaRestoreCommand(p *cli.Program) *cobra.Command {
	var floor uint64
	c := p.Command("restore FILE", "Rebuild a lost metadata service from a backup, as one node with a new data directory", cobra.ExactArgs(1),
		[]string{config.FileKey, "data-dir", "node-id", "cluster-addr", "http-addr", "log-level", "log-format", "output"},
		func(_ context.Context, c *config.Config, args []string) (err error) {
			if floor == 0 {
				return errors.New("--floor: give the highest view revision of any data node (INFO node: view_revision), or a number above it")
			}
			backup, err := os.Open(args[0])
			if err != nil {
				return fmt.Errorf("backup %s: %w", args[0], config.StripPath(err))
			}
			defer backup.Close()
			d, err := datadir.Open(c.Text("data-dir"), c.Text("node-id"))
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, d.Close()) }()
			if err := d.CheckComplete(); err != nil {
				return err
			}
			dir, err := d.Sub("meta")
			if err != nil {
				return err
			}
			token := filepath.Join(d.Path, datadir.AdminTokenFile)
			r, err := metadata.Restore(metadata.RestoreConfig{
				Dir: dir, NodeID: d.NodeID, ClusterAddr: c.Text("cluster-addr"), HTTPAddr: c.Text("http-addr"),
				AdminTokenFile: token, Backup: backup, Floor: floor, Log: newLog(c, p.Stderr),
			})
			if err != nil {
				return err
			}
			fmt.Fprintf(p.Stderr, "atoll: what was changed after revision %d is lost: tokens that were revoked and data nodes that were removed since are let in again, namespaces made since are unknown, and those whose data was deleted since are back without it: delete and create them again. Look through ns list, token list and node list first.\n", r.BackupRevision)
			if len(r.InGrace) > 0 {
				fmt.Fprintf(p.Stderr, "atoll: deleted in the backup, and perhaps undeleted since: %s. Their data is kept until %s at least: bring back what is to stay (ns undelete).\n",
					namesInGrace(r), r.InGrace[0].PurgeAt.Format(time.DateTime))
			}
			t := &cli.Table{Header: []string{"CLUSTER", "BACKUP", "GOES ON ABOVE", "NAMESPACES", "TOKENS", "ADMIN TOKEN"}}
			t.Add(r.ClusterID, r.BackupRevision, r.Revision, r.Namespaces, r.Tokens, token)
			return p.Print(c, r, t)
		})
	c.Long = c.Short + `.

Only for a metadata service that can't be had back: a majority of its nodes is had back by starting them. Where fewer disks are
left, atoll meta salvage makes a backup of one that is newer than any other. All metadata nodes have to be gone for good, else two
services would hand out the same ids: one that comes back is refused by the rebuilt
ones, but still serves who calls it, and its certificate is good, so wipe its directory. Invitations of the backup are gone. Start atoll meta (or server) on the new directory
afterwards, data nodes with its address in --join, and other metadata nodes with --join as for a new cluster.

--floor is at or above every revision that a data node has seen: view_revision in INFO node of each. Ids and revisions go on above it,
so none is handed out twice. A new admin token is in the new data directory; those of the backup work, too.`
	c.Flags().Uint64Var(&floor, "floor", 0, "the highest revision that was handed out before, or a number above it")
	return c
}

// namesInGrace lists the deleted namespaces that a restore has kept, for one line.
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
