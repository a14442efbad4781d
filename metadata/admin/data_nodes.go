package admin

import (
	"context"
	"net/http"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (a *api) registerNodes(h huma.API) {
	const all, one = "/v1/nodes", "/v1/nodes/{id}"
	register(h, http.MethodGet, all, "list-nodes", "List the data nodes with what they last reported", a.listNodes)
	register(h, http.MethodGet, one, "get-node", "Show a data node", a.getNode)
	register(h, http.MethodGet, one+"/history", "get-node-history", "Show a data node's past usage", a.getNodePastUsage)
	register(h, http.MethodPatch, one, "update-node", "Change a data node's settings", a.updateNode)
	register(h, http.MethodDelete, one, "remove-node", "Remove a data node that is not a primary", a.removeNode)
}

func (a *api) listNodes(ctx context.Context, in *PageParams) (*reply[adminapi.NodeList], error) {
	reports, err := a.reports(ctx)
	if err != nil {
		return nil, err
	}
	state := callerOf(ctx).state
	out := adminapi.NodeList{Revision: state.Revision()}
	out.Nodes, out.Next = paginate(state.Nodes(), in.Limit, func(n *atollpb.Node) (adminapi.Node, bool) {
		return describeNode(state, n, reports), n.Id > in.After
	}, func(n adminapi.Node) string { return n.ID })
	return &reply[adminapi.NodeList]{out}, nil
}

// NodeInput names a data node.
type NodeInput struct {
	ID string `path:"id"`
}

func (a *api) getNode(ctx context.Context, in *NodeInput) (*reply[adminapi.Node], error) {
	state := callerOf(ctx).state
	n := state.Node(in.ID)
	if n == nil {
		return nil, newProblem(adminapi.CodeNotFound, "node %q was not found", in.ID)
	}
	reports, err := a.reports(ctx)
	if err != nil {
		return nil, err
	}
	return &reply[adminapi.Node]{describeNode(state, n, reports)}, nil
}

// reports returns the data nodes' latest reports to the leader, by node id.
func (a *api) reports(ctx context.Context) (map[string]control.Report, error) {
	return a.readReports(ctx, a.Control.Reports)
}

func (a *api) readReports(ctx context.Context, read func(context.Context) ([]control.Report, error)) (map[string]control.Report, error) {
	list, err := read(ctx)
	if err != nil {
		return nil, a.toProblem(err)
	}
	reports := make(map[string]control.Report, len(list))
	for _, r := range list {
		reports[r.NodeId] = r
	}
	return reports, nil
}

func describeNode(s *raftfsm.State, n *atollpb.Node, reports map[string]control.Report) adminapi.Node {
	out := nodeJSON(n)
	out.Region = regionField(s, n.Region)
	for g := range s.Groups() {
		switch {
		case g.Primary == n.Id:
			out.Group, out.Role = g.Id, "primary"
		case slices.Contains(g.Replicas, n.Id):
			out.Group, out.Role = g.Id, "replica"
		}
	}
	for _, member := range s.GroupOfNode(n.Id).GetRecord().GetNodes() {
		if member.Member.GetNode() == n.Id {
			out.NeverLeads, out.Draining = member.Follows, member.Draining
			out.Standby = member.Standby
		}
	}
	// Ignore a report that the node sent from a former data directory. The incarnation is the id of the data directory.
	if r, ok := reports[n.Id]; ok && r.Incarnation == n.Incarnation {
		out.Live, out.Report = r.Live, reportJSON(r)
		out.Report.Load = nodeLoadJSON(s, r.Load)
		if r.Disk != nil {
			out.Report.Disk.GrowingNamespace = s.Shard(placement.ShardID(r.Disk.GrowingShard)).Tenant.GetName()
		}
	}
	return out
}

// checkNodeStopped returns an error if the data node to be removed is still running. A removed node that runs exits, which
// would cut off its clients. The state machine itself refuses to remove an unknown node, or a primary that its group needs.
func (a *api) checkNodeStopped(ctx context.Context, id string) error {
	reports, err := a.reports(ctx)
	if err != nil {
		return err
	}
	state := callerOf(ctx).state
	n := state.Node(id)
	if n == nil {
		return nil
	}
	_, _, refusal := state.DryRun(&raftfsm.RemoveNode{ID: id}, a.Now().UnixMilli())
	if d := describeNode(state, n, reports); d.Live && (d.Role != "primary" || refusal == nil) {
		return newProblem(adminapi.CodePrecondition, "node %q is live: stop it first, and remove it a few seconds later", id)
	}
	return nil
}

type updateNodeInput struct {
	NodeInput
	ChangeParams
	Body adminapi.UpdateNode
}

func (a *api) updateNode(ctx context.Context, in *updateNodeInput) (*reply[adminapi.UpdatedNode], error) {
	command := &raftfsm.ConfigureMember{NodeID: in.ID, Draining: switchOf(in.Body.Draining)}
	if never := in.Body.NeverLeads; never != nil {
		command.Leads = switchOf(new(!*never))
	}
	result, state, err := a.proposeAndRead(ctx, command, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	reports, err := a.reports(ctx)
	if err != nil {
		return nil, err
	}
	n := state.Node(in.ID)
	if n == nil {
		return nil, newProblem(adminapi.CodePrecondition, "the change was applied at revision %d, but the node was then removed", result.Revision)
	}
	out := adminapi.UpdatedNode{Node: describeNode(state, n, reports)}
	if g := state.GroupOfNode(n.Id); out.Node.Draining && slices.Contains(g.InSync, n.Id) {
		out.HoldsUp = uint64(state.ReplicatedNamespaceCount(g.Id))
	}
	out.Change = a.changeResponse(ctx, result, in.ChangeParams)
	return &reply[adminapi.UpdatedNode]{out}, nil
}

type removeNodeInput struct {
	NodeInput
	ChangeParams
}

func (a *api) removeNode(ctx context.Context, in *removeNodeInput) (*reply[adminapi.Change], error) {
	if err := a.checkNodeStopped(ctx, in.ID); err != nil {
		return nil, err
	}

	result, err := a.propose(ctx, &raftfsm.RemoveNode{ID: in.ID}, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	return &reply[adminapi.Change]{a.changeResponse(ctx, result, in.ChangeParams)}, nil
}
