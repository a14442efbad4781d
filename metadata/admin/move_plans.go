package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/placement"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/balance"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// usagePage is the number of namespaces whose usage is fetched in one call, which keeps the leader's reply small.
const usagePage = 5000

func (a *api) registerMovePlans(h huma.API) {
	register(h, http.MethodPost, "/v1/groups/{id}/drain", "drain-group", "Stop placing namespaces in a group, and move its namespaces to other groups", a.drainGroup)
	register(h, http.MethodPost, "/v1/cluster/balance", "balance-cluster", "Move namespaces to even out the groups' bytes and load", a.balanceCluster)
}

// PlanInput is a request to plan and queue moves.
type PlanInput struct {
	ChangeParams
	TrialParams
	Body adminapi.PlanMoves
}

type drainGroupInput struct {
	GroupInput
	PlanInput
}

// movePlan is the planner's input and output.
type movePlan struct {
	shards  []balance.Shard
	command *raftfsm.RequestMoves
	skipped []adminapi.Skipped
}

func (a *api) balanceCluster(ctx context.Context, in *PlanInput) (*reply[adminapi.MovePlan], error) {
	plan, err := a.planMoves(ctx, 0, in)
	if err != nil {
		return nil, err
	}
	return a.queueMoves(ctx, plan, in)
}

func (a *api) drainGroup(ctx context.Context, in *drainGroupInput) (*reply[adminapi.MovePlan], error) {
	g, err := in.groupOf(callerOf(ctx).state)
	if err != nil {
		return nil, err
	}
	plan, err := a.planMoves(ctx, g.Id, &in.PlanInput)
	if err != nil {
		return nil, err
	}
	if len(plan.command.Moves) == 0 && len(plan.skipped) > 0 && !g.Draining {
		first := plan.skipped[0]
		return nil, newProblem(adminapi.CodePrecondition, "group %d is unchanged, because none of its namespaces can move; %q: %s", g.Id, first.Namespace, first.Reason)
	}
	return a.queueMoves(ctx, plan, &in.PlanInput)
}

// planMoves plans the drain of a group, or the balance of the cluster if drained is 0. It checks the moves, and changes
// nothing.
func (a *api) planMoves(ctx context.Context, drained uint32, in *PlanInput) (*movePlan, error) {
	state, selector := callerOf(ctx).state, labelsOf(in.Body.GroupSelector)
	if !slices.ContainsFunc(slices.Collect(state.Groups()), func(g *atollpb.Group) bool { return raftfsm.GroupHasLabels(g, selector) }) {
		return nil, newProblem(adminapi.CodePrecondition, "no group has the labels that group_selector requires: see atoll group list")
	}
	reports, err := a.Control.Reports(ctx)
	if err != nil {
		return nil, a.toProblem(err)
	}
	plan := &movePlan{command: &raftfsm.RequestMoves{BytesPerSecond: in.Body.BytesPerSecond, Force: in.Body.Force, Drain: drained}}
	if plan.shards, err = a.shardLoads(ctx, state); err != nil {
		return nil, err
	}
	groups, down := plannable(state, reports, selector, drained, in.Body.Force)
	movesMax := cmp.Or(int(in.Body.MovesMax), raftfsm.MovesMax)
	var moves []balance.Move
	if drained == 0 {
		moves, plan.skipped = balance.Balance(groups, plan.shards, movesMax), down
	} else {
		moves = balance.Drain(drained, groups, plan.shards, movesMax)
	}
	for _, m := range moves {
		if m.To == 0 {
			plan.skipped = append(plan.skipped, skippedShard(state.Shard(placement.ShardID(m.ID)), m.Group, m.Reason))
		} else {
			plan.command.Moves = append(plan.command.Moves, raftfsm.MoveOrder{NamespaceID: m.ID, Target: m.To, Reason: m.Reason})
		}
	}
	for n := range state.ReshardingNamespaces() {
		for _, s := range raftfsm.ActiveShards(n) {
			if s.Owner() == drained || slices.ContainsFunc(placement.Planned(n.Reshard, s.Slots), func(l placement.Location) bool { return l.Group == drained }) {
				plan.skipped = append(plan.skipped, skippedShard(s, drained, "the namespace is being resharded: drain the group afterwards"))
			}
		}
	}
	if !a.isRetry(ctx, in.ChangeParams) {
		_, err = a.checkMoves(ctx, plan.command)
	}
	return plan, err
}

// plannable returns the groups that take part in a plan, and those that would if their primary were serving.
func plannable(state *raftfsm.State, reports []control.Report, selector []raftfsm.SetLabel, drained uint32, force bool) (groups []balance.Group, down []adminapi.Skipped) {
	for g := range state.Groups() {
		if g.Id == drained || g.Draining || raftfsm.Vacant(g) || !raftfsm.GroupHasLabels(g, selector) {
			continue
		}
		room := control.RoomOf(g, reports)
		// A group with a full disk refuses writes, but needs its namespaces moved away most of all.
		if !room.Serving && !room.Full {
			down = append(down, adminapi.Skipped{Group: g.Id, Reason: fmt.Sprintf("its primary, node %q, is not serving", g.Primary)})
			continue
		}
		groups = append(groups, balance.Group{
			ID: g.Id, FreeBytes: room.FreeBytes, CapacityBytes: room.CapacityBytes,
			Accepts: func(source uint32) bool {
				return !room.Full && placement.CheckGroups(state.Group(source), g, force) == nil
			},
		})
	}
	return groups, down
}

// shardLoads returns the active shards with their reported usage, ordered by namespace id and slot.
func (a *api) shardLoads(ctx context.Context, state *raftfsm.State) ([]balance.Shard, error) {
	var list []balance.Shard
	var ids []uint64
	first := map[uint64]int{}                    // The index in list of each namespace's first shard.
	matching := make(map[string]map[uint32]bool) // The groups that match each selector.
	for n := range state.AllNamespaces() {
		if n.State != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
			continue
		}
		var allows func(group uint32) bool
		if selector := n.Placement.GetSelector(); len(selector) > 0 {
			key := fmt.Sprint(selector)
			if matching[key] == nil {
				matching[key] = make(map[uint32]bool)
				for g := range state.Groups() {
					matching[key][g.Id] = raftfsm.MatchesSelector(n, g)
				}
			}
			groups := matching[key]
			allows = func(group uint32) bool { return groups[group] }
		}
		ids, first[n.Id] = append(ids, n.Id), len(list)
		for _, s := range placement.ActiveShards(n) {
			one := balance.Shard{ID: uint64(s.ID), Group: s.Owner(), Allows: allows, Pinned: n.Id == state.Cluster().DefaultNamespaceId || placement.Resharding(n)}
			if isMoving(s.Placement) {
				one.Group, one.Pinned = s.Placement.Request.Target, true
			}
			list = append(list, one)
		}
	}
	for page := range slices.Chunk(ids, usagePage) {
		reports, err := a.Control.UsesOf(ctx, page)
		if err != nil {
			return nil, a.toProblem(err)
		}
		for _, r := range reports {
			for _, use := range r.NamespaceUses {
				at, found := first[use.NamespaceId]
				if !found || !r.Live {
					continue
				}
				for i, s := range placement.ActiveShards(state.Namespace(use.NamespaceId)) {
					if part, owner := control.ShardUseIn(use, s), state.Group(s.Owner()); part != nil && raftfsm.HasMember(owner, r.NodeId) {
						if list[at+i].Load += part.CommandsPerSecond; r.NodeId == owner.Primary {
							list[at+i].Bytes = part.Bytes
						}
					}
				}
			}
		}
	}
	return list, nil
}

// queueMoves proposes a plan's moves. It builds the response from the state, so that a retry lists the moves of the
// original request.
func (a *api) queueMoves(ctx context.Context, plan *movePlan, in *PlanInput) (*reply[adminapi.MovePlan], error) {
	ctx, result, err := a.proposeOrDryRun(ctx, plan.command, in.ChangeParams, in.TrialParams)
	if err != nil {
		return nil, err
	}
	state, err := a.stateAt(ctx, result.Revision)
	if err != nil {
		return nil, err
	}
	// A command without moves returns the revision of the previous change, which may be another request for moves.
	queued := len(plan.command.Moves) > 0 || result.Repeated
	out := adminapi.MovePlan{Moves: []adminapi.PlannedMove{}, Skipped: append(plan.skipped, plan.unplannedShards(state)...)}
	for _, usage := range plan.shards {
		s := state.Shard(placement.ShardID(usage.ID))
		p := s.Placement
		if queued && p.GetRequest().GetRevision() == result.Revision || isMoving(p) && placement.Owner(p) == plan.command.Drain {
			out.Moves = append(out.Moves, adminapi.PlannedMove{Move: *moveJSON(s, nil), Bytes: usage.Bytes, CommandsPerSecond: usage.Load})
		}
	}
	for n := range state.NamespacesInGracePeriod(0) {
		if slices.Contains(raftfsm.OwnerGroupIDs(n), plan.command.Drain) {
			out.Deleted = append(out.Deleted, deletedJSON(state, n))
		}
	}
	out.Change = a.changeResponse(ctx, result, in.ChangeParams)
	return &reply[adminapi.MovePlan]{out}, nil
}

// unplannedShards returns the shards that a drain leaves in its group although the planner hasn't skipped them. state has
// the drain.
func (p *movePlan) unplannedShards(state *raftfsm.State) (missed []adminapi.Skipped) {
	drained, skipped := p.command.Drain, map[adminapi.Skipped]bool{}
	if drained == 0 {
		return nil
	}
	for _, s := range p.skipped {
		s.Reason = ""
		skipped[s] = true
	}
	for n := range state.Namespaces("") {
		for _, s := range raftfsm.ActiveShards(n) {
			switch {
			case skipped[skippedShard(s, drained, "")]:
			case placement.Moving(s.Placement) && slices.Contains(placement.Targets(s.Placement.Request), drained):
				missed = append(missed, skippedShard(s, drained, "it is being moved to this group: cancel that move, or drain the group again"))
			case !isMoving(s.Placement) && s.Owner() == drained && n.Id != state.Cluster().DefaultNamespaceId:
				missed = append(missed, skippedShard(s, drained, "it arrived in the group after the plan was made: drain the group again"))
			}
		}
	}
	return missed
}

// isMoving reports whether a shard has a queued or running move that is not a split.
func isMoving(p *atollpb.Placement) bool { return placement.Moving(p) && !placement.Splitting(p) }

func skippedShard(s raftfsm.Shard, group uint32, reason string) adminapi.Skipped {
	out := adminapi.Skipped{Group: group, Namespace: s.Tenant.Name, Reason: reason}
	if !s.IsRoot() {
		out.Shard = uint64(s.ID)
	}
	return out
}
