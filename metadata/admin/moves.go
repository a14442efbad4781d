package admin

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// discardGraceMin is the least time for which the copies that an assignment discards are kept, because an operator
// chose among them, possibly without knowing all of them.
const discardGraceMin = 24 * time.Hour

func (a *api) registerMoves(h huma.API) {
	const one = "/v1/namespaces/{name}"
	register(h, http.MethodPost, one+"/move", "move-namespace", "Move a namespace, or one of its shards, to another group", a.moveNamespace)
	register(h, http.MethodGet, one+"/move", "get-move", "Show a namespace's latest move", a.getMove)
	register(h, http.MethodPatch, one+"/move", "update-move", "Change the rate of a queued or running move", a.updateMove)
	register(h, http.MethodDelete, one+"/move", "cancel-move", "Cancel a namespace's move", a.cancelMove)
	register(h, http.MethodGet, "/v1/moves", "list-moves", "List the moves that are queued, running or have failed", a.listMoves)
	register(h, http.MethodPost, one+"/assign", "assign-namespace", "Assign a namespace that no group serves to a group", a.assignNamespace)
}

type moveInput struct {
	ShardInput
	ChangeParams
	TrialParams
	Body adminapi.MoveNamespace
}

func (a *api) moveNamespace(ctx context.Context, in *moveInput) (*reply[adminapi.MoveReply], error) {
	s, err := in.find(ctx)
	if err != nil && !a.isRetry(ctx, in.ChangeParams) {
		return nil, err
	}
	command := &raftfsm.RequestMoves{Moves: []raftfsm.MoveOrder{{NamespaceID: uint64(s.ID), Target: in.Body.To}}, BytesPerSecond: in.Body.BytesPerSecond, Force: in.Body.Force}
	var out adminapi.MoveReply
	if !a.isRetry(ctx, in.ChangeParams) {
		if out.Bytes, err = a.checkMoves(ctx, command); err != nil {
			return nil, err
		}
	}
	ctx, result, err := a.proposeOrDryRun(ctx, command, in.ChangeParams, in.TrialParams)
	if err != nil {
		return nil, err
	}
	return a.moveReply(ctx, out, cmp.Or(in.Shard, result.NamespaceID), result, in.ChangeParams)
}

// isRetry reports whether the request has been applied before. Its checks against the nodes' reports no longer hold then.
func (a *api) isRetry(ctx context.Context, p ChangeParams) bool {
	o := a.proposeOptions(ctx, p)
	_, known := callerOf(ctx).state.LookupRequest(o.RequestID, o.Digest)
	return known
}

// checkMoves refuses moves that the state machine would refuse, or that the data nodes rule out. It returns the size of
// the shards in bytes.
func (a *api) checkMoves(ctx context.Context, c *raftfsm.RequestMoves) (size uint64, err error) {
	state := callerOf(ctx).state
	if _, _, refusal := state.DryRun(c, a.Now().UnixMilli()); refusal != nil {
		return 0, a.explainUpgradePending(ctx, a.toProblem(refusal))
	}
	var ids []uint64
	for _, m := range c.Moves {
		ids = append(ids, state.Shard(placement.ShardID(m.NamespaceID)).Namespace)
	}
	slices.Sort(ids)
	reports, err := a.Control.UsesOf(ctx, slices.Compact(ids))
	if err != nil {
		return 0, a.toProblem(err)
	}
	restores := map[uint32][]*atollpb.RestoreResponse{} // by coordinating group
	for _, m := range c.Moves {
		s := state.Shard(placement.ShardID(m.NamespaceID))
		source := state.Group(s.Owner())
		request := &atollpb.MoveRequest{Target: m.Target, Force: c.Force}
		if err := control.CheckShardMove(state, reports, s, request, []raftfsm.Shard{s}); err != nil {
			return 0, newProblem(adminapi.CodePrecondition, "%v stays in group %d: %v", s, source.Id, err)
		}
		home := state.OwnerGroup(s.Tenant)
		if _, asked := restores[home.GetId()]; !asked {
			// A shard may move while the coordinating group is down. At worst, that makes a restore fail.
			if restores[home.GetId()], err = a.groupRestores(ctx, home); err != nil && home.GetId() == source.Id {
				return 0, err
			}
		}
		for _, r := range restores[home.GetId()] {
			if r.TargetId == s.Namespace && (r.State == atollpb.RestoreState_RESTORE_STATE_RUNNING || r.State == atollpb.RestoreState_RESTORE_STATE_QUEUED) {
				return 0, newProblem(adminapi.CodePrecondition, "%v stays in group %d: restore %s is writing to it; wait for the restore to finish, or stop it", s, source.Id, r.Id)
			}
		}
		size += control.ShardBytes(state, reports, s)
	}
	return size, nil
}

func (a *api) moveReply(ctx context.Context, out adminapi.MoveReply, id uint64, result raftfsm.Result, p ChangeParams) (*reply[adminapi.MoveReply], error) {
	state, err := a.stateAt(ctx, result.Revision)
	if err != nil {
		return nil, err
	}
	move := moveJSON(state.Shard(placement.ShardID(id)), nil)
	if move == nil {
		return nil, newProblem(adminapi.CodeNotFound, "the change was applied at revision %d, but the namespace was then deleted", result.Revision)
	}
	out.Move, out.Change = *move, a.changeResponse(ctx, result, p)
	return &reply[adminapi.MoveReply]{out}, nil
}

type updateMoveInput struct {
	ShardInput
	ChangeParams
	TrialParams
	Body adminapi.UpdateMove
}

func (a *api) updateMove(ctx context.Context, in *updateMoveInput) (*reply[adminapi.MoveReply], error) {
	s, err := in.find(ctx)
	if err != nil && !a.isRetry(ctx, in.ChangeParams) {
		return nil, err
	}
	changed, result, err := a.proposeOrDryRun(ctx, &raftfsm.SetMoveRate{NamespaceID: uint64(s.ID), BytesPerSecond: in.Body.BytesPerSecond}, in.ChangeParams, in.TrialParams)
	if err != nil {
		return nil, err
	}
	return a.moveReply(changed, adminapi.MoveReply{}, cmp.Or(in.Shard, result.NamespaceID), result, in.ChangeParams)
}

type cancelMoveInput struct {
	ShardInput
	ChangeParams
	TrialParams
}

func (a *api) cancelMove(ctx context.Context, in *cancelMoveInput) (*reply[adminapi.MoveReply], error) {
	s, err := in.find(ctx)
	if err != nil {
		return nil, err
	}
	ctx, result, err := a.proposeOrDryRun(ctx, &raftfsm.CancelMoves{NamespaceIDs: []uint64{uint64(s.ID)}}, in.ChangeParams, in.TrialParams)
	if err != nil {
		return nil, err
	}
	return a.moveReply(ctx, adminapi.MoveReply{}, uint64(s.ID), result, in.ChangeParams)
}

func (a *api) getMove(ctx context.Context, in *ShardInput) (*reply[adminapi.Move], error) {
	s, err := in.find(ctx)
	if err != nil {
		return nil, err
	}
	if s.Placement.GetRequest() == nil {
		return nil, newProblem(adminapi.CodeNotFound, "no move has been requested for %v", s)
	}
	describe, err := a.moveDescriber(ctx)
	if err != nil {
		return nil, err
	}
	return &reply[adminapi.Move]{describe(s)}, nil
}

// moveDescriber returns a function that describes a shard's latest move, which must exist, with its progress and delay.
func (a *api) moveDescriber(ctx context.Context) (func(raftfsm.Shard) adminapi.Move, error) {
	delays := control.NewMoveDelays(callerOf(ctx).state)
	reports, err := a.Control.UsesOf(ctx, delays.WatchedNamespaces())
	if err != nil {
		return nil, a.toProblem(err)
	}
	return func(s raftfsm.Shard) adminapi.Move {
		move := *moveJSON(s, reports)
		move.Delay, _ = delays.Reason(s, reports)
		return move
	}, nil
}

type listMovesInput struct {
	PageParams
	All bool `query:"all" doc:"if true, include each namespace's latest move also if it is done or cancelled"`
}

func (a *api) listMoves(ctx context.Context, in *listMovesInput) (*reply[adminapi.MoveList], error) {
	after, err := in.afterID()
	if err != nil {
		return nil, err
	}
	describe, err := a.moveDescriber(ctx)
	if err != nil {
		return nil, err
	}
	state := callerOf(ctx).state
	found := slices.AppendSeq(slices.Collect(state.MovingShards()), state.ShardsByMoveState(placement.Failed))
	if in.All {
		found = slices.AppendSeq(slices.AppendSeq(found, state.ShardsByMoveState(placement.Done)), state.ShardsByMoveState(placement.Cancelled))
	}
	found = slices.DeleteFunc(found, func(s raftfsm.Shard) bool {
		return uint64(s.ID) <= after || s.Tenant.State != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE
	})
	slices.SortFunc(found, func(a, b raftfsm.Shard) int { return cmp.Compare(a.ID, b.ID) })
	out := adminapi.MoveList{Revision: state.Revision()}
	out.Moves, out.Next = paginate(slices.Values(found), in.Limit,
		func(s raftfsm.Shard) (adminapi.Move, bool) { return describe(s), true },
		func(m adminapi.Move) string { return strconv.FormatUint(m.ShardID(), 10) })
	return &reply[adminapi.MoveList]{out}, nil
}

// moveJSON describes a shard's latest move. It returns nil if there is none.
func moveJSON(s raftfsm.Shard, reports []control.Report) *adminapi.Move {
	r := s.Placement.GetRequest()
	if r == nil || !s.IsActive() {
		return nil
	}
	out := &adminapi.Move{
		Namespace: s.Tenant.Name, NamespaceID: s.Namespace, Revision: r.Revision, From: r.Source, To: r.Target, State: word(r.State.String(), "MOVE_STATE_"),
		Attempts: r.Attempts, Error: r.Error, Reason: r.Reason, BytesPerSecond: r.BytesPerSecond, Force: r.Force, PauseMs: r.PauseMs,
		RequestedAt: timeOf(r.RequestedMs), ChangedAt: timeOf(r.ChangedMs),
	}
	if !s.IsRoot() {
		out.Shard = uint64(s.ID)
	}
	for _, c := range r.Children {
		out.Split = cmp.Or(out.Split, &adminapi.Split{})
		out.Split.Children = append(out.Split.Children, childJSON(c))
	}
	var both atollpb.MoveProgress // Each primary knows a part.
	for _, report := range reports {
		for _, p := range report.Moves {
			if report.Live && p.NamespaceId == uint64(s.ID) && p.MoveId == s.Placement.Move.GetId() {
				both.Phase, both.LagBytes = max(both.Phase, p.Phase), max(both.LagBytes, p.LagBytes)
				both.BytesCopied, both.BytesExpected = max(both.BytesCopied, p.BytesCopied), max(both.BytesExpected, p.BytesExpected)
			}
		}
	}
	if both.Phase != atollpb.MovePhase_MOVE_PHASE_UNSPECIFIED {
		out.Progress = &adminapi.MoveProgress{
			Phase: word(both.Phase.String(), "MOVE_PHASE_"), BytesCopied: both.BytesCopied, BytesExpected: both.BytesExpected, LagBytes: both.LagBytes,
		}
	}
	return out
}

type assignInput struct {
	ShardInput
	ChangeParams
	TrialParams
	Body adminapi.AssignNamespace
}

func (a *api) assignNamespace(ctx context.Context, in *assignInput) (*reply[adminapi.AssignedNamespace], error) {
	s, err := in.find(ctx)
	if err != nil && !a.isRetry(ctx, in.ChangeParams) {
		return nil, err
	}
	if in.Body.Children == (in.Body.To != 0) {
		return nil, newProblem(adminapi.CodeInvalid, "exactly one of to and children is required")
	}
	out, command := adminapi.AssignedNamespace{Group: in.Body.To}, &raftfsm.AssignNamespace{ID: uint64(s.ID)}
	if !a.isRetry(ctx, in.ChangeParams) {
		reports, err := a.Control.ReportsNow(ctx)
		if err != nil {
			return nil, a.toProblem(err)
		}
		state := callerOf(ctx).state
		copies := control.CopiesOfShard(state, reports, s)
		if in.Body.Children {
			command, err = control.PlanChildren(state, s, copies, in.Body.BeginEmpty, in.Body.Force)
		} else {
			command, err = control.PlanShardAssignment(state, s, copies, in.Body.To, in.Body.BeginEmpty, in.Body.Force)
			out.Empty = !copies.ByGroup[in.Body.To].IsComplete()
		}
		if err != nil {
			return nil, newProblem(adminapi.CodePrecondition, "%v was not assigned: %v", s, err)
		}
		for i, l := range command.Children {
			if l.Shard == 0 {
				var empty []raftfsm.NewShard
				if ctx, empty, err = a.newShards(ctx, []uint32{l.Group}, in.TrialParams); err != nil {
					return nil, err
				}
				command.Children[i].Shard, out.Empty = empty[0].ID, true
			}
			out.Group, out.Children = command.Children[0].Group, append(out.Children, childJSON(command.Children[i].Child()))
		}
		command.DropAtMs = a.Now().Add(max(a.DeleteGrace, discardGraceMin)).UnixMilli()
		out.Discarded = slices.Clone(command.Discard)
		for _, l := range command.DiscardOrphans {
			if !slices.Contains(out.Discarded, l.Group) {
				out.Discarded = append(out.Discarded, l.Group)
			}
		}
		if len(out.Discarded) > 0 {
			out.DropAt = new(timeOf(command.DropAtMs))
		}
	}
	ctx, result, err := a.proposeOrDryRun(ctx, command, in.ChangeParams, in.TrialParams)
	if err != nil {
		return nil, err
	}
	out.Change = a.changeResponse(ctx, result, in.ChangeParams)
	return &reply[adminapi.AssignedNamespace]{out}, nil
}
