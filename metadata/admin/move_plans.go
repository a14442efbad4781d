package admin

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/usage/balance"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (a *api) registerMovePlans(h huma.API) {
	register(h, http.MethodPost, "/v1/groups/{id}/drain", "drain-group", "Evacuate a group: move its namespaces to other groups, and place no new ones in it", a.evacuateGroup)
	register(h, http.MethodPost, "/v1/cluster/balance", "balance-cluster", "Move namespaces to even out the groups' bytes and load", a.balanceCluster)
}

// PlanInput is a request to plan and queue moves.
type PlanInput struct {
	ChangeParams
	TrialParams
	Body adminapi.PlanMoves
}

type evacuateGroupInput struct {
	GroupInput
	PlanInput
}

// movePlan is the planner's input and output.
type movePlan struct {
	*clusterUsage
	groups   []*atollpb.Group // Those that may receive shards.
	movesMax int

	command *raftfsm.RequestMoves
	skipped []adminapi.Skipped
	notes   []string
}

func (a *api) evacuateGroup(ctx context.Context, in *evacuateGroupInput) (*reply[adminapi.MovePlan], error) {
	g, err := in.groupOf(callerOf(ctx).state)
	if err != nil {
		return nil, err
	}
	plan, err := a.newMovePlan(ctx, g.Id, &in.PlanInput)
	if err != nil {
		return nil, err
	}
	plan.addMoves(balance.Drain(g.Id, plan.servingGroups(), plan.shards, plan.movesMax))
	for n := range plan.state.ReshardingNamespaces() {
		for _, s := range raftfsm.ActiveShards(n) {
			if s.Owner() == g.Id || slices.ContainsFunc(placement.Planned(n.Reshard, s.Slots), func(l placement.Location) bool { return l.Group == g.Id }) {
				plan.skipped = append(plan.skipped, skippedShard(s, g.Id, "the namespace is being resharded: evacuate the group afterwards"))
			}
		}
	}
	if len(plan.command.Moves) == 0 && len(plan.skipped) > 0 && !g.Draining {
		first := plan.skipped[0]
		return nil, newProblem(adminapi.CodePrecondition, "group %d is unchanged, because none of its namespaces can move; %q: %s", g.Id, first.Namespace, first.Reason)
	}
	return a.queueMoves(ctx, plan, &in.PlanInput)
}

// newMovePlan returns a plan without moves, for the evacuation of a group, or for a balance if evacuated is 0.
func (a *api) newMovePlan(ctx context.Context, evacuated uint32, in *PlanInput) (*movePlan, error) {
	state, selector := callerOf(ctx).state, labelsOf(in.Body.GroupSelector)
	groups := slices.DeleteFunc(slices.Collect(state.Groups()), func(g *atollpb.Group) bool { return !raftfsm.GroupHasLabels(g, selector) })
	if len(groups) == 0 {
		return nil, newProblem(adminapi.CodePrecondition, "no group has the labels that group_selector requires: see atoll group list")
	}
	usage, err := a.readUsage(ctx, state)
	if err != nil {
		return nil, err
	}
	return &movePlan{
		clusterUsage: usage,
		groups:       slices.DeleteFunc(groups, func(g *atollpb.Group) bool { return g.Id == evacuated || g.Draining || raftfsm.Vacant(g) }),
		movesMax:     cmp.Or(int(in.Body.MovesMax), raftfsm.MovesMax),
		command:      &raftfsm.RequestMoves{BytesPerSecond: in.Body.BytesPerSecond, Force: in.Body.Force, Drain: evacuated},
	}, nil
}

func (p *movePlan) addMoves(moves []balance.Move) {
	for _, m := range moves {
		if m.To == 0 {
			p.skipped = append(p.skipped, skippedShard(p.state.Shard(placement.ShardID(m.ID)), m.Group, m.Reason))
		} else {
			p.command.Moves = append(p.command.Moves, raftfsm.MoveOrder{NamespaceID: m.ID, Target: m.To, Reason: m.Reason})
		}
	}
}

// servingGroups returns the plan's groups whose primary is serving.
func (p *movePlan) servingGroups() (groups []balance.Group) {
	for _, g := range p.groups {
		room := control.RoomOf(g, p.reports)
		// A group with a full disk refuses writes, but needs its namespaces moved away most of all.
		if !room.Serving && !room.Full {
			continue
		}
		groups = append(groups, balance.Group{
			ID: g.Id, FreeBytes: room.FreeBytes, CapacityBytes: room.CapacityBytes,
			Accepts: func(source uint32) bool {
				return !room.Full && placement.CheckGroups(p.state.Group(source), g, p.command.Force) == nil
			},
		})
	}
	return groups
}

// queueMoves checks and proposes a plan's moves. It builds the response from the state, so that a retry lists the moves of the
// original request.
func (a *api) queueMoves(ctx context.Context, plan *movePlan, in *PlanInput) (*reply[adminapi.MovePlan], error) {
	if !a.isRetry(ctx, in.ChangeParams) {
		if _, err := a.checkMoves(ctx, plan.command); err != nil {
			return nil, err
		}
	}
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
	out := adminapi.MovePlan{Moves: []adminapi.PlannedMove{}, Notes: plan.notes, Skipped: append(plan.skipped, plan.unplannedShards(state)...)}
	for _, usage := range plan.shards {
		s := state.Shard(placement.ShardID(usage.ID))
		p := s.Placement
		if queued && p.GetRequest().GetRevision() == result.Revision || isMoving(p) && placement.Owner(p) == plan.command.Drain {
			out.Moves = append(out.Moves, adminapi.PlannedMove{Move: *moveJSON(s, nil), Bytes: usage.Bytes, CommandsPerSecond: usage.Load, LoadUnknown: !plan.hasLoad})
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

// unplannedShards returns the shards that an evacuation leaves in its group although the planner hasn't skipped them. state has
// the evacuation.
func (p *movePlan) unplannedShards(state *raftfsm.State) (missed []adminapi.Skipped) {
	evacuated, skipped := p.command.Drain, map[adminapi.Skipped]bool{}
	if evacuated == 0 {
		return nil
	}
	for _, s := range p.skipped {
		s.Reason = ""
		skipped[s] = true
	}
	for n := range state.Namespaces("") {
		for _, s := range raftfsm.ActiveShards(n) {
			switch {
			case skipped[skippedShard(s, evacuated, "")]:
			case placement.Moving(s.Placement) && slices.Contains(placement.Targets(s.Placement.Request), evacuated):
				missed = append(missed, skippedShard(s, evacuated, "it is being moved to this group: cancel that move, or evacuate the group again"))
			case !isMoving(s.Placement) && s.Owner() == evacuated && n.Id != state.Cluster().DefaultNamespaceId:
				missed = append(missed, skippedShard(s, evacuated, "it arrived in the group after the plan was made: evacuate the group again"))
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
