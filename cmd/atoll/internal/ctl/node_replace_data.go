package ctl

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// replaceResult is the JSON output of "atoll node replace-data".
type replaceResult struct {
	NodeID     string `json:"node_id"`
	Primary    string `json:"primary,omitempty"` // The source of the full sync. Empty if the metadata service was unreachable.
	OldDataDir string `json:"kept"`              // The directory with the node's old data.
}

func nodeReplaceData(p *cli.Program) *cobra.Command {
	var acceptLoss bool
	c := untimedAdminCommand(p, "replace-data", "Replace a stopped node's damaged data by a full sync from its group", cobra.NoArgs, nil,
		func(ctx context.Context, a *adminCall, _ []string) (err error) {
			d, err := datadir.OpenExisting(a.Config.Machine, a.Text("data-dir"))
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, d.Close()) }()
			if err := d.RecoverFromTestRename(); err != nil {
				return err
			}
			if _, err := d.Machine.Stat(filepath.Join(d.Path, "data")); err != nil {
				return a.reportDataAlreadyReplaced(d)
			}
			primary, err := a.ensureOtherPrimary(ctx, d, acceptLoss)
			if err != nil {
				return a.addAdvice(err)
			}
			oldData, err := d.MoveDataAway(time.Now())
			if err != nil {
				return err
			}
			next := "start the node, which then gets a full sync from " + primary
			if primary == "" {
				next = "the query to the metadata service failed, so it is unknown which node has a copy: start the node, and if atoll status shows it as the primary, " +
					"make another node the primary (atoll group set-primary --accept-loss). " +
					"If there is no other node, stop this one and move its data back"
			}
			return a.printReplacedData(replaceResult{d.NodeID, primary, oldData}, next)
		})
	c.Long = c.Short + `.

Run the command on the node's machine, as the owner of its --data-dir. It asks the admin API (--admin-addr) which node
has a copy. The store, log and saves are moved to DATA-DIR/replaced-TIME, and stay there until you delete them. The
certificate and the metadata are not moved.

If the node is the primary, the most up-to-date live replica takes over. Writes that this replica lacks then exist only
in the moved directory, so the command asks for confirmation on a terminal, and otherwise needs --accept-loss. It
refuses to run if the group has no other copy.`
	c.Flags().BoolVar(&acceptLoss, "accept-loss", false, "skip the confirmation: if the node is the primary, force a failover to a replica and lose the writes that it lacks")
	return c
}

// reportDataAlreadyReplaced handles "atoll node replace-data" on a node that has no data. An earlier run of the command may
// have moved the data away, and been killed before printing its result.
func (a *adminCall) reportDataAlreadyReplaced(d *datadir.Dir) error {
	oldData := d.NewestReplacedDir()
	if oldData == "" {
		return fmt.Errorf("data directory %s has no data to replace: start the node", d.Path)
	}
	return a.printReplacedData(replaceResult{NodeID: d.NodeID, OldDataDir: oldData}, "the node's data was already moved away: start the node")
}

func (a *adminCall) printReplacedData(r replaceResult, advice string) error {
	fmt.Fprintf(a.Stderr, "atoll: %s. Its old data is in %s until you delete it\n", advice, r.OldDataDir)
	t := cli.Row([]string{"NODE", "TAKES THE DATA OF", "ITS OWN ARE IN"}, r.NodeID, r.Primary, r.OldDataDir)
	return a.print(r, t)
}

// ensureOtherPrimary returns the primary that the node can sync from. If the node is itself the primary, the most up-to-date
// replica is forced to be primary first.
func (a *adminCall) ensureOtherPrimary(ctx context.Context, d *datadir.Dir, acceptLoss bool) (string, error) {
	asking, cancel := context.WithTimeout(ctx, a.Duration("timeout"))
	defer cancel()
	list, err := a.client.Nodes(asking)
	if _, answered := errors.AsType[*adminapi.Problem](err); err != nil && !answered {
		if _, none := d.Machine.Stat(filepath.Join(d.Path, "meta")); none == nil { // The stopped node may be the only metadata node.
			if datanode.Alone(filepath.Join(d.Path, "data"), d.NodeID) {
				return "", fmt.Errorf("nothing was changed: node %q knows no other data node, so it has the only copy. If another node has joined since it stopped, set --admin-addr to a running metadata node", d.NodeID)
			}
			return "", nil
		}
	}
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(list.Nodes, func(n adminapi.Node) bool { return n.ID == d.NodeID })
	if i < 0 {
		return "", fmt.Errorf("the cluster has no node %q: see atoll node list and atoll node invite", d.NodeID)
	}
	node := list.Nodes[i]
	if node.Role != "primary" {
		i = slices.IndexFunc(list.Nodes, func(n adminapi.Node) bool { return n.Group == node.Group && n.Role == "primary" })
		if i < 0 || !list.Nodes[i].Live {
			return "", fmt.Errorf("nothing was changed: the primary of group %d doesn't answer, and this node may have the only copy of its data", node.Group)
		}
		return list.Nodes[i].ID, nil
	}
	next, err := mostUpToDateReplica(list.Nodes, node.Group)
	if err != nil {
		return "", fmt.Errorf("nothing was changed: node %q is the primary, and %w: it has the only copy", node.ID, err)
	}
	if next.Standby {
		return "", fmt.Errorf("nothing was changed: node %q is the primary, and only a standby could replace it: "+
			"run atoll group set-primary %s --accept-loss, and then this command again", node.ID, next.ID)
	}
	if in := a.Terminal(); !acceptLoss && in != nil {
		err = a.Confirm(in, fmt.Sprintf("Node %s is the primary. Force a failover to %s, whose log ends at entry %d, and lose all later writes?", node.ID, next.ID, next.Report.Written.Index))
	} else if !acceptLoss {
		err = fmt.Errorf("nothing was changed: node %q is the primary, and the writes that %s lacks would be lost: pass --accept-loss to proceed", node.ID, next.ID)
	}
	if err == nil {
		err = d.TestRename() // Don't lose writes in a forced failover if the data can't be moved afterwards.
	}
	if err != nil {
		return "", err
	}
	return next.ID, a.forceFailover(ctx, next)
}

func (a *adminCall) forceFailover(ctx context.Context, to adminapi.Node) error {
	ctx, cancel := context.WithTimeout(ctx, a.Duration("timeout"))
	defer cancel()
	begun, err := a.client.Promote(ctx, to.Group, adminapi.Promote{Target: to.ID, AcceptLoss: true}, cli.WithNewKey())
	// The error may suggest --insist, a flag that only "atoll group set-primary" has.
	if cli.HasCode(err, adminapi.CodePrecondition) {
		return fmt.Errorf("nothing was changed: choose the next primary with atoll group set-primary, then run this command again. "+
			"This command tried atoll group set-primary %s --accept-loss, which was refused: %w", to.ID, err)
	}
	if err != nil {
		return err
	}
	_, err = a.awaitSwitchover(ctx, begun)
	return err
}
