package promotion

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

const (
	// groupsTimeout is how long the groups may take to accept writes, before the timeout scale is applied.
	groupsTimeout = 20 * time.Second
	pollEvery     = 100 * time.Millisecond
)

// report describes the promotion that a state records, with the problems that waiting won't solve. nodes are the data nodes
// that take part.
func report(state *raftfsm.State, nodes []*node) adminapi.RegionPromotion {
	stored := state.Cluster().GetRegions().GetPromotion()
	out := adminapi.RegionPromotion{
		Region: stored.GetRegion(), Revision: stored.GetRevision(), At: time.UnixMilli(stored.GetAtMs()).UTC(),
		From: stored.GetFrom(), FromRevision: stored.GetFromRevision(), Notes: slices.Clone(stored.GetNotes()), Losses: stored.GetLosses(),
		Groups: []adminapi.PromotedGroup{},
	}
	reached := map[uint32]*time.Time{}
	for _, g := range stored.GetGroups() {
		if g.ReachedMs != 0 {
			reached[g.Id] = new(time.UnixMilli(g.ReachedMs).UTC())
		}
	}
	for g := range state.Groups() {
		if g.HistoryId == "" { // It has no data in any region.
			continue
		}
		described := adminapi.PromotedGroup{ID: g.Id, ReachedAt: reached[g.Id], Problem: lastingProblem(g, nodes)}
		if record, _ := group.RecordOf(g); !record.IsOrphan() {
			described.Primary = g.Primary
		}
		out.Groups = append(out.Groups, described)
	}
	return out
}

func membersOf(g *atollpb.Group, nodes []*node) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return n.answer == nil || !raftfsm.HasMember(g, n.id) })
}

// lastingProblem returns why a group needs an operator before it takes all writes, or "".
func lastingProblem(g *atollpb.Group, nodes []*node) string {
	record, _ := group.RecordOf(g)
	members := membersOf(g, nodes)
	primary := findDataNode(members, g.Primary)
	switch {
	case raftfsm.AwaitsData(g):
		return "is still waiting for its restored data: see atoll status"
	case record.IsOrphan():
		return fmt.Sprintf("has no usable data in this region, and serves nothing: when a node with its data is back, run atoll group set-primary %d NODE --accept-loss", g.Id)
	case record.IsStandby(g.Primary):
		return fmt.Sprintf("has its primary, node %s, in another region until a node of this region is in sync: see atoll status", g.Primary)
	case primary == nil:
		return fmt.Sprintf("has node %s as its primary, which doesn't answer in this region: start it, or see atoll status", g.Primary)
	case primary.candidacy().GetUnfit() != "":
		return fmt.Sprintf("refuses writes on node %s: %s", g.Primary, primary.candidacy().GetUnfit())
	case len(members) < record.MinInSync:
		return fmt.Sprintf("refuses replicated and durable writes, because it has only %d of the %d nodes that min-insync requires: add nodes, or run atoll group update %d --min-insync %d",
			len(members), record.MinInSync, g.Id, len(members))
	}
	return ""
}

// pendingProblem returns what a group with a primary is still waiting for, or "".
func pendingProblem(g *atollpb.Group, nodes []*node, reports []control.Report) string {
	record, _ := group.RecordOf(g)
	members := membersOf(g, nodes)
	primary := findDataNode(members, g.Primary)
	if primary == nil || !primary.leads(record) || !primary.serves(g, reports) {
		return fmt.Sprintf("takes no writes yet, because node %s has not begun to lead it: see atoll status", g.Primary)
	}
	if len(record.InSync) < min(record.MinInSync, len(members)) {
		return fmt.Sprintf("refuses replicated and durable writes until %d nodes are in sync: wait for them, or run atoll group update %d --min-insync %d",
			record.MinInSync, g.Id, len(record.InSync))
	}
	return ""
}

// leads reports whether a node acts as the primary of a record's epoch, and knows its in-sync set.
func (n *node) leads(record group.Record) bool {
	data := n.answer.GetData()
	return data.GetLeading() && data.Written.GetEpoch() >= record.Epoch && n.answer.Claim.GetRevision() >= record.Revision
}

// serves reports whether a node has the new epoch, and reports to the new leader. A restarted node does that only once it has joined, and
// until then it pauses at each change of the metadata.
func (n *node) serves(g *atollpb.Group, reports []control.Report) bool {
	if n.answer.GetData().GetMinRevision() < g.MinDataRevision {
		return false
	}
	return slices.ContainsFunc(reports, func(r control.Report) bool {
		return r.NodeId == n.id && r.ViewRevision >= g.MinDataRevision && r.State != atollpb.NodeState_NODE_STATE_LOADING
	})
}

// progress is like report, but includes what the groups and nodes are still waiting for.
func progress(state *raftfsm.State, nodes []*node, reports []control.Report) (out adminapi.RegionPromotion, settled bool) {
	out = report(state, nodes)
	settled = true
	for i, described := range out.Groups {
		g := state.Group(described.ID)
		record, _ := group.RecordOf(g)
		if described.Primary == "" {
			continue
		}
		if record.IsStandby(g.Primary) { // A node of this region takes over once it has caught up.
			isSuccessor := func(n *node) bool { return !record.IsStandby(n.id) }
			settled = settled && !slices.ContainsFunc(membersOf(g, nodes), isSuccessor)
			continue
		}
		if problem := pendingProblem(g, nodes, reports); problem != "" {
			out.Groups[i].Problem = problem
			settled = false
			continue
		}
		for _, n := range membersOf(g, nodes) {
			if n.answer.Data != nil && !n.serves(g, reports) {
				out.Notes = append(out.Notes, fmt.Sprintf("%v serves again when it has caught up with node %s", n, g.Primary))
				settled = false
			}
		}
	}
	return out, settled
}

// awaitGroups waits until the groups take writes, as far as they can. Its calls also tell the data nodes of the new lineage.
func (c *Coordinator) awaitGroups(ctx context.Context, nodes []*node) adminapi.RegionPromotion {
	waiting, cancel := context.WithTimeout(ctx, c.TimeoutScale.Scale(groupsTimeout))
	defer cancel()
	for {
		answers := c.inspectAgain(ctx, nodes, &atollpb.InspectRequest{Candidacy: true})
		reports, _ := c.Control.Reports(ctx) // Without them no node counts as serving, and the next round asks again.
		out, settled := progress(c.Node.State(), answers, reports)
		if settled || !retry.Sleep(waiting, pollEvery) {
			return out
		}
	}
}

func reportDryRun(trial *raftfsm.State, found *survey) adminapi.RegionPromotion {
	out := report(trial, found.dataNodes())
	if found.attempt.Pending == nil {
		out.Refusal = found.refusal()
	}
	if found.hasFences() {
		out.Notes = append(out.Notes, "another promotion is in progress or was interrupted, and has stopped this region's replication: --accept-loss finishes or undoes it")
	}
	return out
}

// reportEarlier answers a request to a region that is already active.
func (c *Coordinator) reportEarlier(ctx context.Context, own string) (adminapi.RegionPromotion, error) {
	var none adminapi.RegionPromotion
	local, err := c.LocalState()
	if err != nil {
		return none, err
	}
	if local.Cluster().GetRegions().GetPromotion().GetRegion() != own {
		return none, refusef("this metadata node is in the active region %s: send the request to a metadata node of a standby region (--admin-addr)", own)
	}
	state, err := c.awaitLeader(ctx)
	if err != nil {
		return none, fmt.Errorf("%w: region %s was promoted, but has no metadata leader yet: %w", consensus.ErrIndeterminate, own, err)
	}
	var nodes []*node
	for n := range state.Nodes() {
		if region.Of(state.Cluster(), n.Region) == own {
			nodes = append(nodes, &node{id: n.Id, addr: n.ClusterAddr, region: own})
		}
	}
	out := c.awaitGroups(ctx, nodes)
	out.Repeated = true
	return out, nil
}

func (c *Coordinator) awaitLeader(ctx context.Context) (*raftfsm.State, error) {
	ctx, cancel := context.WithTimeout(ctx, c.TimeoutScale.Scale(adoptTimeout))
	defer cancel()
	for {
		state, err := c.Node.Read(ctx)
		if err == nil || !retry.Sleep(ctx, pollEvery) {
			return state, err
		}
	}
}
