package metadata

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// checkIDFree returns AlreadyExists while another process seems to use the caller's node id. Either that process
// has just exited and its last report has not expired yet, or a second node was started with the same id or a copy of
// the data directory. A caller with the same data directory and the same address is accepted, because it is the
// restarted process.
func (n *Node) checkIDFree(ctx context.Context, caller group.Member, clusterAddr string) error {
	holder, err := n.runningHolder(ctx, caller)
	if err != nil {
		return statusError(err)
	}
	if holder == nil {
		return nil
	}
	if holder.Incarnation != caller.Incarnation {
		return status.Errorf(codes.AlreadyExists, "node id %q is in use by a live node with another data directory: stop that node, or choose another --node-id", caller.Node)
	}
	// The report has no address if the node has not reported to this leader yet.
	at := cmp.Or(holder.ClusterAddr, n.consensus.State().Node(caller.Node).GetClusterAddr())
	if at != clusterAddr {
		return status.Errorf(codes.AlreadyExists, "node %q may still be running at %s: stop it before you start a copy of its data directory", caller.Node, at)
	}
	return nil
}

// runningHolder returns the last report of the data node that is registered under the caller's id, or nil if there is no sign that
// it runs.
//
// A node that can't call the metadata service sends no reports, but still serves clients. If another process took its id, that
// process would confirm revocations in its name. So heartbeats count too, which arrive on a connection that the leader opens.
func (n *Node) runningHolder(ctx context.Context, caller group.Member) (*atollpb.NodeReport, error) {
	reports, err := n.control.Reports(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(reports, func(report control.Report) bool { return report.NodeId == caller.Node })
	if i < 0 {
		return nil, nil
	}
	holder := reports[i]
	if holder.Live {
		return holder.NodeReport, nil
	}
	state, err := n.control.Group(ctx, n.consensus.State().GroupOfNode(caller.Node).GetId())
	if err != nil {
		return nil, err
	}
	for _, m := range state.Members {
		if m.NodeId != caller.Node || m.Contact != atollpb.Contact_CONTACT_ANSWERS {
			continue
		}
		// The contact changes only once an attempt to reconnect has timed out too.
		if m.ToldMs > n.config.TimeoutScale.Scale(control.LiveMax).Milliseconds() {
			continue
		}
		// The caller itself may answer at the registered address, as when it restarts with another advertised name.
		sender := group.MemberOf(m.Member)
		if sender.Incarnation == holder.Incarnation && sender != caller {
			return holder.NodeReport, nil
		}
	}
	return nil, nil
}
