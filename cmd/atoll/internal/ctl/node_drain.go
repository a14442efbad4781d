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
	"github.com/atolldb/atoll/internal/retry"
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
	var undo bool
	c := adminCommand(p, "drain ID", "Prepare a node to be stopped without stalling writes", cobra.ExactArgs(1), nil,
		func(ctx context.Context, a *adminCall, args []string) error {
			for end := time.Now().Add(drainRetryWindow); ; {
				d := drain{adminCall: a, id: args[0]}
				err := d.run(ctx, undo)
				if !d.mayRetry(err) || time.Now().After(end) || !retry.Sleep(ctx, promotionPoll) {
					return err
				}
			}
		})
	c.Flags().BoolVar(&undo, "undo", false, "undo the drain without restarting the node")
	c.Long = c.Short + `.

If the node is the primary, the best replica takes over, and no acknowledged write is lost. Replicated and durable
writes stop waiting for the node, unless fewer than --min-insync members would remain. The drain ends when the node
restarts. If the node is the metadata leader, another metadata node takes over.`
	return c
}

// drain is one attempt to drain a node. Each of its steps may be repeated.
type drain struct {
	*adminCall
	id    string
	group adminapi.Group // Set only for a data node.
}

func (d *drain) mayRetry(err error) bool {
	if p, ok := errors.AsType[*adminapi.Problem](err); ok {
		return isTransient(p) || p.Code() == adminapi.CodePrecondition && d.group.ActiveReplicaCount() > 0
	}
	return errors.Is(err, errNoSuccessor) && d.group.ActiveReplicaCount() > 0
}

func (d *drain) run(ctx context.Context, undo bool) error {
	cluster, err := d.client.Cluster(ctx)
	if err != nil {
		return err
	}
	groups, err := d.client.Groups(ctx)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(groups.Groups, func(g adminapi.Group) bool { return g.Primary == d.id || slices.Contains(g.Replicas, d.id) })
	if at < 0 {
		return d.drainMetadataNode(ctx, cluster, undo)
	}
	d.group = groups.Groups[at]
	switch {
	case undo && d.hasInSyncSet():
		return d.updateNode(ctx, d.id, adminapi.UpdateNode{Draining: new(false)})
	case undo: // Without an in-sync set, a drain leaves no state to undo.
		return d.print(d.group, groupTable(d.group))
	}
	if err := d.drainDataNode(ctx); err != nil {
		return err
	}
	if _, err := d.transferLeadership(ctx, cluster); err != nil { // `atoll server` is a metadata node too
		return err
	}
	return d.print(d.group, groupTable(d.group))
}

// hasInSyncSet reports whether the group has an in-sync set, which needs cluster format version 2. The first release of
// Atoll leaves the Failover field empty.
func (d *drain) hasInSyncSet() bool {
	return d.group.Failover != "" && d.group.Failover != adminapi.FailoverUnavailable
}

// drainDataNode switches the primary to another node, and removes this node from the in-sync set. It warns if stopping the
// node will block writes.
func (d *drain) drainDataNode(ctx context.Context) error {
	if d.group.Primary == d.id {
		begun, err := d.beginSwitchover(ctx)
		if err != nil {
			return fmt.Errorf("node %q can't be drained: %w", d.id, err)
		}
		if d.group, err = d.awaitPromotion(ctx, begun); err != nil {
			return err
		}
	}
	if !d.hasInSyncSet() {
		return nil
	}
	out, err := d.client.UpdateNode(ctx, d.id, adminapi.UpdateNode{Draining: new(true)}, cli.WithNewKey())
	if out.HoldsUp > 0 {
		fmt.Fprintf(d.Stderr, "atoll: %d namespaces with the durability replicated or durable will refuse writes while %s is down, because fewer than %d members will be in sync. To keep them writable, add a replica, or lower the minimum with atoll group update %d --min-insync N\n",
			out.HoldsUp, d.id, d.group.MinInSync, d.group.ID)
	}
	return err
}

// beginSwitchover starts a planned change of primary. Normally the metadata service chooses the new primary. If the
// group has no in-sync set, the service may run Atoll's first release, which can't choose, so the request names a
// replica.
func (d *drain) beginSwitchover(ctx context.Context) (adminapi.PromoteReply, error) {
	var in adminapi.Promote
	if !d.hasInSyncSet() {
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

// drainMetadataNode drains a node that holds no data, and prints the metadata leader.
func (d *drain) drainMetadataNode(ctx context.Context, c adminapi.Cluster, undo bool) (err error) {
	known := slices.ContainsFunc(c.NonVoters, func(v adminapi.Voter) bool { return v.ID == d.id })
	others := 0
	for _, v := range c.Voters {
		if v.ID == d.id {
			known = true
		} else if v.Live == nil || *v.Live {
			others++
		}
	}
	if !known {
		return fmt.Errorf("node %q was not found: see atoll node list and atoll meta list", d.id)
	}
	if !undo {
		if c.LeaderID, err = d.transferLeadership(ctx, c); err != nil {
			return err
		}
		if others <= len(c.Voters)/2 {
			fmt.Fprintf(d.Stderr, "atoll: the metadata service has no majority while %s is down: metadata changes and failovers are not possible until it is back\n", d.id)
		}
	}
	t := cli.Row([]string{"LEADER"}, c.LeaderID)
	return d.print(map[string]string{"leader_id": c.LeaderID}, t)
}

// transferLeadership moves the metadata leadership away from the node, if it is the leader and has a peer. It returns
// the resulting leader.
func (d *drain) transferLeadership(ctx context.Context, c adminapi.Cluster) (string, error) {
	if c.LeaderID != d.id || len(c.Voters) < 2 {
		return c.LeaderID, nil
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
