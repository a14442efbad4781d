package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/admin/nodedrain"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// During an upgrade, the metadata nodes may run any release. This file therefore uses only the routes that all releases
// have, until it knows that the group has an in-sync set.

// drainRetryWindow is how long a drain retries while the cluster recovers from another node's restart: a metadata
// leader must be elected, the nodes must report to it, and a replica must catch up.
const drainRetryWindow = 10 * time.Second

var errNoSuccessor = errors.New("no replica is live and serving")

// nodeDrain builds the "atoll node drain" command, which prepares a node to be stopped. The node stops being the
// primary or the metadata leader, and writes no longer wait for its acknowledgement.
func nodeDrain(p *cli.Program) *cobra.Command {
	var undo, dryRun bool
	c := adminCommand(p, "drain ID", "Prepare a node to be stopped without stalling writes", cobra.ExactArgs(1), nil,
		func(ctx context.Context, a *adminCall, args []string) error {
			if undo && dryRun {
				return errors.New("--dry-run can't be combined with --undo")
			}
			for end := time.Now().Add(drainRetryWindow); ; {
				d := drain{adminCall: a, id: args[0]}
				err := d.run(ctx, undo, dryRun)
				if !d.mayRetry(err) || time.Now().After(end) || !retry.Sleep(ctx, switchoverPoll) {
					return err
				}
			}
		})
	c.Flags().BoolVar(&undo, "undo", false, "undo the drain without restarting the node")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "change nothing, and show what the drain would do, and what stops while the node is down")
	c.Long = c.Short + `.

If the node is the primary, the best replica takes over, and no acknowledged write is lost. Replicated and durable
writes stop waiting for the node, unless fewer than --min-insync members would remain. The drain ends when the node
restarts. If the node is the metadata leader, another metadata node takes over.

The command warns if stopping the node will refuse writes, or end the metadata service's majority.`
	return c
}

// drain is one attempt to drain a node. Each of its steps may be repeated.
type drain struct {
	*adminCall
	id    string
	plan  nodedrain.Plan
	group adminapi.Group // Set only for a data node.
}

func (d *drain) mayRetry(err error) bool {
	if p, ok := errors.AsType[*adminapi.Problem](err); ok {
		return isTransient(p) || p.Code() == adminapi.CodePrecondition && d.group.ActiveReplicaCount() > 0
	}
	return errors.Is(err, errNoSuccessor) && d.group.ActiveReplicaCount() > 0
}

func (d *drain) run(ctx context.Context, undo, dryRun bool) (err error) {
	d.plan, err = nodedrain.Assess(ctx, d.client, d.id)
	if d.plan.Group != nil {
		d.group = *d.plan.Group
	}
	switch {
	case err != nil:
		return err
	case dryRun:
		return d.printDryRun(ctx)
	case undo && d.plan.HasInSyncSet():
		return d.updateNode(ctx, d.id, adminapi.UpdateNode{Draining: new(false)})
	case undo: // Without an in-sync set, a drain leaves no state to undo.
		return d.printResult(d.plan.Cluster.LeaderID)
	}
	if err := d.drainDataNode(ctx); err != nil {
		return err
	}
	leader, err := d.transferLeadership(ctx) // `atoll server` is a metadata node too
	if err != nil {
		return err
	}
	d.printWarnings()
	return d.printResult(leader)
}

// drainDryRun is what a dry run prints as JSON.
type drainDryRun struct {
	Steps    []string `json:"steps"`
	Warnings []string `json:"warnings,omitempty"`
}

func (d *drain) printDryRun(ctx context.Context) error {
	steps, err := d.plan.Steps(ctx, d.client)
	if err != nil {
		return fmt.Errorf("node %q can't be drained: %w", d.id, err)
	}
	if d.StructuredOutput() {
		return d.print(drainDryRun{Steps: steps, Warnings: d.plan.Warnings}, nil)
	}
	for _, step := range steps {
		fmt.Fprintln(d.Stdout, cli.Escape(step))
	}
	d.printWarnings()
	fmt.Fprintln(d.Stderr, "atoll: this was a dry run, and nothing was changed")
	return nil
}

func (d *drain) printWarnings() {
	for _, warning := range d.plan.Warnings {
		fmt.Fprintln(d.Stderr, "atoll: warning:", warning)
	}
}

// printResult prints the node's group or, if it holds no data, the metadata leader.
func (d *drain) printResult(leader string) error {
	if d.plan.Group != nil {
		return d.print(d.group, groupTable(d.group))
	}
	return d.print(map[string]string{"leader_id": leader}, cli.Row([]string{"LEADER"}, leader))
}

// drainDataNode switches the primary to another node, and removes this node from the in-sync set.
func (d *drain) drainDataNode(ctx context.Context) error {
	if d.plan.Primary {
		begun, err := d.beginSwitchover(ctx)
		if err != nil {
			return fmt.Errorf("node %q can't be drained: %w", d.id, err)
		}
		if d.group, err = d.awaitSwitchover(ctx, begun); err != nil {
			return err
		}
	}
	if !d.plan.HasInSyncSet() {
		return nil
	}
	out, err := d.client.UpdateNode(ctx, d.id, adminapi.UpdateNode{Draining: new(true)}, cli.WithNewKey())
	if out.HoldsUp > 0 {
		fmt.Fprintf(d.Stderr, "atoll: %d namespaces with the durability replicated or durable will refuse writes while %s is down\n", out.HoldsUp, d.id)
	}
	return err
}

// beginSwitchover starts a planned change of primary. Normally the metadata service chooses the new primary. If the
// group has no in-sync set, the service may run Atoll's first release, which can't choose, so the request names a
// replica.
func (d *drain) beginSwitchover(ctx context.Context) (adminapi.PromoteReply, error) {
	var in adminapi.Promote
	if !d.plan.HasInSyncSet() {
		list, err := d.client.Nodes(ctx)
		if err != nil {
			return adminapi.PromoteReply{}, err
		}
		replicas := slices.DeleteFunc(list.Nodes, func(n adminapi.Node) bool {
			return !slices.Contains(d.group.Replicas, n.ID) || !n.Live || n.Report == nil || n.Report.State != "serving"
		})
		if len(replicas) == 0 {
			return adminapi.PromoteReply{}, fmt.Errorf("group %d has no node that can become primary: %w", d.group.ID, errNoSuccessor)
		}
		in.Target = slices.MaxFunc(replicas, func(x, y adminapi.Node) int { return cmp.Compare(x.Report.AppliedIndex, y.Report.AppliedIndex) }).ID
	}
	return d.client.Promote(ctx, d.group.ID, in, cli.WithNewKey())
}

// transferLeadership moves the metadata leadership away from the node, if it is the leader and has a peer. It returns
// the resulting leader.
func (d *drain) transferLeadership(ctx context.Context) (string, error) {
	if !d.plan.Leader {
		return d.plan.Cluster.LeaderID, nil
	}
	if _, err := d.client.TransferLeadership(ctx, adminapi.Transfer{}); err != nil {
		return "", fmt.Errorf("node %q is still the metadata leader: %w", d.id, err)
	}
	c, err := d.client.Cluster(ctx)
	if err == nil && c.LeaderID == d.id {
		err = fmt.Errorf("the leadership transfer was given up: node %q is still the metadata leader", d.id)
	}
	return c.LeaderID, err
}
