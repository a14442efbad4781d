package ctl

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// replacement is what replace-data prints as JSON.
type replacement struct {
	NodeID  string `json:"node_id"`
	Primary string `json:"primary,omitempty"` // whose data the node takes; empty: the metadata service couldn't be asked
	Kept    string `json:"kept"`              // directory with what the node had
}

func nodeReplaceData(p *cli.Program) *cobra.Command {
	var acceptLoss bool
	c := untimedAdminCommand(p, "replace-data", "Have a stopped node take the group's data anew, in place of its damaged ones", cobra.NoArgs, nil,
		func(ctx context.Context, a *adminCall, _ []string) (err error) {
			d, err := datadir.OpenExisting(a.Text("data-dir"))
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, d.Close()) }()
			if err := d.UndoProbe(); err != nil {
				return err
			}
			if _, err := os.Stat(filepath.Join(d.Path, "data")); err != nil {
				return a.reportAlreadyMoved(d)
			}
			primary, err := a.otherPrimary(ctx, d, acceptLoss)
			if err != nil {
				return a.explain(err)
			}
			kept, err := d.MoveDataAway(time.Now())
			if err != nil {
				return err
			}
			next := "start the node, which takes a full sync from " + primary
			if primary == "" {
				next = "nobody could be asked who has a copy: start the node, and if atoll status says that it is the primary, have another lead (atoll group promote --accept-loss). " +
					"Where there is no other, stop it and move its data back"
			}
			fmt.Fprintf(a.Stderr, "atoll: %s. What it had is in %s: nothing removes that but you\n", next, kept)
			t := &cli.Table{Header: []string{"NODE", "TAKES THE DATA OF", "ITS OWN ARE IN"}}
			t.Add(d.NodeID, primary, kept)
			return a.print(replacement{d.NodeID, primary, kept}, t)
		})
	c.Long = c.Short + `.

The command runs where the node's --data-dir is, as the user who owns it, and asks --admin-addr who has the data. Rows, log and saves are
moved to a directory beside them, replaced-TIME, and stay there until you remove it. Certificate and metadata stay in their place.

If the node is the primary, the live replica that has written most leads from then on. What it has not written is in the moved
directory alone, so this is asked at a terminal, and takes --accept-loss elsewhere. A node whose group has no other copy is refused.`
	c.Flags().BoolVar(&acceptLoss, "accept-loss", false, "don't ask: where the node is the primary, a replica leads without what it has not written")
	return c
}

// reportAlreadyMoved answers for a node that holds no rows: an earlier call may have put them aside, and ended before it could say so.
func (a *adminCall) reportAlreadyMoved(d *datadir.Dir) error {
	kept := d.LastReplaced()
	if kept == "" {
		return fmt.Errorf("data directory %s: it holds no rows to replace: start the node", d.Path)
	}
	fmt.Fprintf(a.Stderr, "atoll: the node's data was put aside before: start the node. What it had is in %s: nothing removes that but you\n", kept)
	t := &cli.Table{Header: []string{"NODE", "TAKES THE DATA OF", "ITS OWN ARE IN"}}
	t.Add(d.NodeID, "", kept)
	return a.print(replacement{NodeID: d.NodeID, Kept: kept}, t)
}

// otherPrimary returns whose data the node can take. If the node is the primary itself, the nearest replica is made one.
func (a *adminCall) otherPrimary(ctx context.Context, d *datadir.Dir, acceptLoss bool) (string, error) {
	asking, cancel := context.WithTimeout(ctx, a.Duration("timeout"))
	defer cancel()
	list, err := a.client.Nodes(asking)
	if _, answered := errors.AsType[*adminapi.Problem](err); err != nil && !answered {
		if _, none := os.Stat(filepath.Join(d.Path, "meta")); none == nil { // the node may be all there is of the metadata service
			if datanode.Alone(filepath.Join(d.Path, "data"), d.NodeID) {
				return "", fmt.Errorf("nothing was changed: node %q knows no other data node, so it has the only copy. If one has joined since it stopped, give --admin-addr of a metadata node that runs", d.NodeID)
			}
			return "", nil
		}
	}
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(list.Nodes, func(n adminapi.Node) bool { return n.ID == d.NodeID })
	if i < 0 {
		return "", fmt.Errorf("the cluster has no node %q: see node list, and node invite", d.NodeID)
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
	if in := a.Terminal(); !acceptLoss && in != nil {
		err = a.Confirm(in, fmt.Sprintf("Node %s is the primary. Have %s lead, which has written entries up to %d, and lose what is newer?", node.ID, next.ID, next.Report.Written.Index))
	} else if !acceptLoss {
		err = fmt.Errorf("nothing was changed: node %q is the primary, and what %s has not written would be lost: that takes --accept-loss", node.ID, next.ID)
	}
	if err == nil {
		err = d.ProbeMove() // else the promotion would lose something for nothing
	}
	if err != nil {
		return "", err
	}
	return next.ID, a.forcePromotion(ctx, next)
}

func (a *adminCall) forcePromotion(ctx context.Context, to adminapi.Node) error {
	ctx, cancel := context.WithTimeout(ctx, a.Duration("timeout"))
	defer cancel()
	begun, err := a.client.Promote(ctx, to.Group, adminapi.Promote{Target: to.ID, AcceptLoss: true}, cli.WithNewKey())
	if cli.HasCode(err, adminapi.CodePrecondition) { // the refusal may mention --insist, which only group promote has
		return fmt.Errorf("nothing was changed: choose the next primary with atoll group promote, then run this command again. "+
			"atoll group promote %s --accept-loss is refused: %w", to.ID, err)
	}
	if err != nil {
		return err
	}
	_, err = a.awaitPromotion(ctx, begun)
	return err
}
