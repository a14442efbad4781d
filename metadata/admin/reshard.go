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

func (a *api) registerReshards(h huma.API) {
	const path = "/v1/namespaces/{name}/reshard"
	register(h, http.MethodPost, path, "reshard-namespace", "Split a namespace into more shards", a.reshardNamespace)
	register(h, http.MethodGet, path, "get-reshard", "Show a namespace's latest reshard", a.getReshard)
	register(h, http.MethodPatch, path, "update-reshard", "Change the rate of a running reshard", a.updateReshard)
	register(h, http.MethodDelete, path, "cancel-reshard", "Cancel a namespace's reshard", a.cancelReshard)
}

// ReshardInput is a request that changes a namespace's reshard.
type ReshardInput struct {
	NamespaceInput
	ChangeParams
	TrialParams
}

type requestReshardInput struct {
	ReshardInput
	Body adminapi.ReshardNamespace
}

func (a *api) reshardNamespace(ctx context.Context, in *requestReshardInput) (*reply[adminapi.ReshardReply], error) {
	if a.isRetry(ctx, in.ChangeParams) {
		return a.proposeReshard(ctx, &in.ReshardInput, &raftfsm.RequestReshard{}, adminapi.ReshardReply{})
	}
	n, err := namespaceNamed(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	state, count, active := callerOf(ctx).state, int(in.Body.Shards), placement.ActiveShards(n)
	if refusal := state.CheckReshard(n, count); refusal != nil {
		return nil, a.explainUpgradePending(ctx, a.toProblem(refusal))
	}
	reports, err := a.Control.UsesOf(ctx, []uint64{n.Id})
	if err != nil {
		return nil, a.toProblem(err)
	}
	groups, err := control.PlanReshard(state, reports, n, count, in.Body.Groups, in.Body.Force)
	if err != nil {
		return nil, notResharded(n, err.Error())
	}
	if err := a.checkNoImportOrRestore(ctx, n, reports); err != nil {
		return nil, err
	}
	var out adminapi.ReshardReply
	if len(active) == 1 {
		// Only the primary knows about search indexes. If it doesn't answer now, it refuses when the split begins.
		if got, err := a.callUnflush(ctx, active[0], new(atollpb.UnflushRequest)); err == nil && got.Unsplittable != "" {
			return nil, notResharded(n, got.Unsplittable)
		}
		if !in.Body.Confirm && !in.DryRun {
			return nil, notResharded(n, "the first split can't be undone, excludes search, and restricts commands with keys in several slots: set confirm, after a dry run has listed such commands")
		}
		out.Refused = a.refusedCount(ctx, reports, n)
	}
	plan := &atollpb.Reshard{FirstSlots: placement.FirstSlots(active, count), Groups: groups}
	for _, s := range raftfsm.ActiveShards(n) {
		for _, l := range placement.Planned(plan, s.Slots) {
			if l.Slots == s.Slots {
				l.Shard = s.ID
			}
			child := childJSON(l.Child())
			child.Bytes = control.BytesOfSlots(control.ShardBytes(state, reports, s), s.Slots, l.Slots)
			out.Plan = append(out.Plan, child)
		}
	}
	command := &raftfsm.RequestReshard{NamespaceID: n.Id, From: uint32(len(active)), Groups: groups, BytesPerSecond: in.Body.BytesPerSecond, Force: in.Body.Force}
	return a.proposeReshard(ctx, &in.ReshardInput, command, out)
}

func notResharded(n *atollpb.Namespace, why string) error {
	return newProblem(adminapi.CodePrecondition, "namespace %q was not resharded: %s", n.Name, why)
}

// checkNoImportOrRestore refuses a reshard early. The source of each split checks again, since reports are late.
func (a *api) checkNoImportOrRestore(ctx context.Context, n *atollpb.Namespace, reports []control.Report) error {
	for _, id := range raftfsm.OwnerGroupIDs(n) {
		g := callerOf(ctx).state.Group(id)
		if slices.ContainsFunc(reports, func(r control.Report) bool {
			return r.NodeId == g.GetPrimary() && slices.Contains(r.ImportingNamespaces, n.Id)
		}) {
			return notResharded(n, "an import is writing to it; wait for the import to finish, or end it with atoll ns end-import")
		}
		restores, err := a.groupRestores(ctx, g)
		if err != nil {
			return err
		}
		for _, r := range restores {
			_, into := placement.FindShard(n, placement.ShardID(r.TargetId))
			if into && (r.State == atollpb.RestoreState_RESTORE_STATE_RUNNING || r.State == atollpb.RestoreState_RESTORE_STATE_QUEUED) {
				return notResharded(n, "restore "+r.Id+" is writing to it; wait for the restore to finish, or stop it")
			}
		}
	}
	return nil
}

type updateReshardInput struct {
	ReshardInput
	Body adminapi.UpdateMove
}

func (a *api) updateReshard(ctx context.Context, in *updateReshardInput) (*reply[adminapi.ReshardReply], error) {
	id := lookUp(callerOf(ctx).state, in.Name).GetId()
	return a.proposeReshard(ctx, &in.ReshardInput, &raftfsm.UpdateReshard{NamespaceID: id, BytesPerSecond: in.Body.BytesPerSecond}, adminapi.ReshardReply{})
}

func (a *api) cancelReshard(ctx context.Context, in *ReshardInput) (*reply[adminapi.ReshardReply], error) {
	id := lookUp(callerOf(ctx).state, in.Name).GetId()
	return a.proposeReshard(ctx, in, &raftfsm.UpdateReshard{NamespaceID: id, Cancel: true}, adminapi.ReshardReply{})
}

// proposeReshard proposes a command, and completes the response.
func (a *api) proposeReshard(ctx context.Context, in *ReshardInput, c raftfsm.Command, out adminapi.ReshardReply) (*reply[adminapi.ReshardReply], error) {
	if _, err := namespaceToChange(ctx, in.Name, in.ChangeParams); err != nil {
		return nil, err
	}
	ctx, result, err := a.proposeOrDryRun(ctx, c, in.ChangeParams, in.TrialParams)
	if err != nil {
		return nil, withNamespaceName(ctx, in.Name, err)
	}
	state, err := a.stateAt(ctx, result.Revision)
	if err != nil {
		return nil, err
	}
	reshard := reshardJSON(state.Namespace(result.NamespaceID))
	if reshard == nil {
		return nil, newProblem(adminapi.CodeNotFound, "the change was applied at revision %d, but the namespace was then deleted", result.Revision)
	}
	out.Reshard, out.Change = *reshard, a.changeResponse(ctx, result, in.ChangeParams)
	return &reply[adminapi.ReshardReply]{out}, nil
}

func (a *api) getReshard(ctx context.Context, in *NamespaceInput) (*reply[adminapi.Reshard], error) {
	n, err := namespaceNamed(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	out := reshardJSON(n)
	if out == nil {
		return nil, newProblem(adminapi.CodeNotFound, "no reshard has been requested for namespace %q", n.Name)
	}
	describe, err := a.moveDescriber(ctx)
	if err != nil {
		return nil, err
	}
	for _, s := range raftfsm.ActiveShards(n) {
		if placement.Splitting(s.Placement) {
			out.Splits = append(out.Splits, describe(s))
		}
	}
	return &reply[adminapi.Reshard]{*out}, nil
}

// reshardJSON describes a namespace's latest reshard. It returns nil if there is none.
func reshardJSON(n *atollpb.Namespace) *adminapi.Reshard {
	r := n.GetReshard()
	if r == nil {
		return nil
	}
	out := &adminapi.Reshard{
		Namespace: n.Name, NamespaceID: n.Id, Revision: r.Revision, From: r.From, To: r.To, Shards: uint32(len(placement.ActiveShards(n))),
		State: word(r.State.String(), "MOVE_STATE_"), Error: r.Error, BytesPerSecond: r.BytesPerSecond, RequestedAt: timeOf(r.RequestedMs), ChangedAt: timeOf(r.ChangedMs),
	}
	for _, s := range placement.AllShards(n) {
		if split := s.Placement.GetRequest(); placement.IsSplit(split) && split.Revision > r.Revision {
			out.Attempts, out.PauseMs = out.Attempts+split.Attempts, max(out.PauseMs, split.PauseMs)
		}
	}
	return out
}

func childJSON(c *atollpb.SplitChild) adminapi.ChildShard {
	return adminapi.ChildShard{ID: c.Shard, FirstSlot: int(c.FirstSlot), LastSlot: int(c.LastSlot), Group: c.Group}
}
