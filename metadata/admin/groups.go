package admin

import (
	"context"
	"net/http"
	"strconv"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (a *api) registerGroups(h huma.API) {
	const all, one = "/v1/groups", "/v1/groups/{id}"
	register(h, http.MethodPost, all, "create-group", "Create a group without nodes", a.createGroup)
	register(h, http.MethodGet, all, "list-groups", "List the groups", a.listGroups)
	register(h, http.MethodGet, one, "get-group", "Show a group with the state of its members", a.getGroup)
	register(h, http.MethodPatch, one, "update-group", "Change a group's settings", a.updateGroup)
	register(h, http.MethodDelete, one, "remove-group", "Remove a group that has no nodes and no namespaces", a.removeGroup)
	register(h, http.MethodPost, one+"/promote", "promote", "Make a replica the primary", a.changePrimary)
}

type createGroupInput struct {
	ChangeParams
	Body adminapi.CreateGroup
}

func (a *api) createGroup(ctx context.Context, in *createGroupInput) (*tagged[adminapi.UpdatedGroup], error) {
	result, state, err := a.proposeAndRead(ctx, &raftfsm.CreateGroup{ID: in.Body.ID, Labels: labelsOf(in.Body.Labels)}, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	for g := range state.Groups() {
		if g.CreatedRevision == result.Revision {
			out := adminapi.UpdatedGroup{Group: groupJSON(g), Change: a.changeResponse(ctx, result, in.ChangeParams)}
			return &tagged[adminapi.UpdatedGroup]{adminapi.ETag(g.ModifiedRevision), out}, nil
		}
	}
	return nil, newProblem(adminapi.CodePrecondition, "the group was created at revision %d, but was then removed", result.Revision)
}

type removeGroupInput struct {
	GroupInput
	ChangeParams
}

func (a *api) removeGroup(ctx context.Context, in *removeGroupInput) (*reply[adminapi.Change], error) {
	result, err := a.propose(ctx, &raftfsm.RemoveGroup{ID: in.ID}, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	return &reply[adminapi.Change]{a.changeResponse(ctx, result, in.ChangeParams)}, nil
}

func (a *api) listGroups(ctx context.Context, in *PageParams) (*reply[adminapi.GroupList], error) {
	after, err := in.afterID()
	if err != nil {
		return nil, err
	}
	state := callerOf(ctx).state
	out := adminapi.GroupList{Revision: state.Revision()}
	out.Groups, out.Next = paginate(state.Groups(), in.Limit,
		func(g *atollpb.Group) (adminapi.Group, bool) { return groupJSON(g), uint64(g.Id) > after },
		func(g adminapi.Group) string { return strconv.FormatUint(uint64(g.ID), 10) })
	return &reply[adminapi.GroupList]{out}, nil
}

// GroupInput names a group.
type GroupInput struct {
	ID uint32 `path:"id"`
}

// groupOf returns the group that a request names.
func (in GroupInput) groupOf(state *raftfsm.State) (*atollpb.Group, error) {
	g := state.Group(in.ID)
	if g == nil {
		return nil, newProblem(adminapi.CodeNotFound, "group %d was not found", in.ID)
	}
	return g, nil
}

type updateGroupInput struct {
	GroupInput
	ChangeParams
	MatchParams
	Body adminapi.UpdateGroup
}

func (a *api) updateGroup(ctx context.Context, in *updateGroupInput) (*tagged[adminapi.UpdatedGroup], error) {
	current, err := in.groupOf(callerOf(ctx).state)
	if err != nil {
		return nil, err
	}
	revision, err := in.expectedRevision()
	if err != nil {
		return nil, err
	}
	command := &raftfsm.ConfigureGroup{
		GroupID: in.ID, MinInSync: uint64(in.Body.MinInSync), FailoverAfterMs: in.Body.FailoverAfterMs, Failover: switchOf(in.Body.Failover), ExpectedRevision: revision,
		Draining: switchOf(in.Body.Draining),
		MayLower: in.Body.FailoverAfterMs != 0 && in.Body.FailoverAfterMs < current.Record.GetFailoverAfterMs(),
	}
	if in.Body.Labels != nil {
		command.Labels = new(labelChanges(*in.Body.Labels))
	}
	result, state, err := a.proposeAndRead(ctx, command, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	g, err := in.groupOf(state)
	if err != nil {
		return nil, err
	}
	out := adminapi.UpdatedGroup{Group: groupJSON(g)}
	out.Change = a.changeResponse(ctx, result, in.ChangeParams)
	return &tagged[adminapi.UpdatedGroup]{adminapi.ETag(out.Group.ModifiedRevision), out}, nil
}

func groupJSON(g *atollpb.Group) adminapi.Group {
	out := adminapi.Group{
		ID: g.Id, Primary: g.Primary, Replicas: append([]string{}, g.Replicas...), InSync: append([]string{}, g.InSync...),
		Epoch: g.Epoch, HistoryID: g.HistoryId, ModifiedRevision: g.ModifiedRevision, Failover: failoverWord(g.Record),
		MinInSync: g.Record.GetMinInsync(), FailoverAfterMs: g.Record.GetFailoverAfterMs(), Labels: labelsJSON(g.Labels), Draining: g.Draining,
		PendingFailoverAfterMs: g.Record.GetLoweringToMs(), Standbys: standbysOf(g),
	}
	if p := g.Promotion; p != nil {
		out.Promotion = &adminapi.Promotion{Target: p.Target, Revision: p.Revision, BegunAt: timeOf(p.BegunMs)}
	}
	return out
}

func failoverWord(r *atollpb.GroupRecord) string {
	switch {
	case r == nil:
		return adminapi.FailoverUnavailable
	case r.Failover == atollpb.Failover_FAILOVER_OFF:
		return adminapi.FailoverOff
	case r.Failover == atollpb.Failover_FAILOVER_ARMING:
		return adminapi.FailoverWaiting
	}
	return adminapi.FailoverOn
}
