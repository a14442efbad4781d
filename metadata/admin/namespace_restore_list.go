package admin

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// groupRestores returns the restores that a group's primary knows, and that the caller may see.
func (a *api) groupRestores(ctx context.Context, g *atollpb.Group) ([]*atollpb.RestoreResponse, error) {
	got, err := a.sendRestoreRequest(ctx, g, &atollpb.RestoreRequest{Op: atollpb.RestoreOp_RESTORE_OP_SHOW})
	if err != nil || got.State == atollpb.RestoreState_RESTORE_STATE_NONE {
		return got.GetOfOwners(), err
	}
	return append([]*atollpb.RestoreResponse{got}, got.OfOwners...), nil
}

// namespaceRestores returns the restores from or into a namespace that its group carries out.
func (a *api) namespaceRestores(ctx context.Context, n *atollpb.Namespace) ([]*atollpb.RestoreResponse, error) {
	list, err := a.groupRestores(ctx, callerOf(ctx).state.OwnerGroup(n))
	return slices.DeleteFunc(list, func(r *atollpb.RestoreResponse) bool { return r.TargetId != n.Id && !readsFrom(r, n) }), err
}

// readsFrom reports whether n is a restore's source. Primaries of earlier releases know it only by name.
func readsFrom(r *atollpb.RestoreResponse, n *atollpb.Namespace) bool {
	if r.SourceId != 0 {
		return r.SourceId == n.Id
	}
	return !r.ByOwner && r.Source == n.Name
}

type listRestoresInput struct {
	Group uint32 `query:"group" doc:"only the restores of this group, which works while other groups are down"`
}

func (a *api) listRestores(ctx context.Context, in *listRestoresInput) (*reply[adminapi.RestoreList], error) {
	state := callerOf(ctx).state
	out := adminapi.RestoreList{Restores: []adminapi.Restore{}}
	if in.Group != 0 && state.Group(in.Group) == nil {
		return nil, newProblem(adminapi.CodeNotFound, "group %d was not found", in.Group)
	}
	for g := range state.Groups() {
		if g.Primary == "" || in.Group != 0 && g.Id != in.Group {
			continue
		}
		list, err := a.groupRestores(ctx, g)
		if err != nil && !isCode(err, adminapi.CodeUpgradePending) {
			return nil, err
		}
		for _, r := range list {
			out.Restores = append(out.Restores, restoreJSON(ctx, state, g, r))
		}
	}
	return &reply[adminapi.RestoreList]{out}, nil
}

func (a *api) listNamespaceRestores(ctx context.Context, in *NamespaceInput) (*reply[adminapi.NamespaceRestores], error) {
	n, err := namespaceNamed(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	list, err := a.namespaceRestores(ctx, n)
	if err != nil && !isCode(err, adminapi.CodeUpgradePending) {
		return nil, err
	}
	reports, err := a.Control.Uses(ctx, n.Id)
	if err != nil {
		return nil, a.toProblem(err)
	}
	state, out := callerOf(ctx).state, adminapi.NamespaceRestores{Restores: []adminapi.Restore{}}
	g := state.OwnerGroup(n)
	for _, r := range list {
		out.Restores = append(out.Restores, restoreJSON(ctx, state, g, r))
	}
	out.Earliest = earliestRestore(state, reports, n)
	return &reply[adminapi.NamespaceRestores]{out}, nil
}

// earliestRestore returns the first time that the saves of all of a namespace's primaries cover, or nil.
func earliestRestore(state *raftfsm.State, reports []control.Report, n *atollpb.Namespace) *time.Time {
	ms := n.CreatedMs
	for _, id := range raftfsm.OwnerGroupIDs(n) {
		i := slices.IndexFunc(reports, func(r control.Report) bool { return r.NodeId == state.Group(id).GetPrimary() && r.RestoreWindowMs != 0 })
		if i < 0 {
			return nil
		}
		ms = max(ms, reports[i].RestoreWindowMs)
	}
	return new(timeOf(ms))
}

type stopRestoreInput struct {
	ID string `path:"id" maxLength:"64"`
}

func (a *api) stopRestore(ctx context.Context, in *stopRestoreInput) (*reply[adminapi.Restore], error) {
	var unreachable error // The restore may be in a later group.
	for g := range callerOf(ctx).state.Groups() {
		if g.Primary == "" {
			continue
		}
		list, err := a.groupRestores(ctx, g)
		if err != nil {
			unreachable = err
		}
		if r := restoreWithID(list, in.ID); r != nil {
			return a.stopRestoreOf(ctx, g, r)
		}
	}
	if unreachable != nil {
		return nil, unreachable
	}
	return nil, newProblem(adminapi.CodeNotFound, "restore %q is not running", in.ID)
}

type stopNamespaceRestoreInput struct {
	NamespaceInput
	ID string `path:"id" maxLength:"64"`
}

func (a *api) stopNamespaceRestore(ctx context.Context, in *stopNamespaceRestoreInput) (*reply[adminapi.Restore], error) {
	n, err := namespaceNamed(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	list, err := a.namespaceRestores(ctx, n)
	if err != nil {
		return nil, err
	}
	r := restoreWithID(list, in.ID)
	if r == nil {
		return nil, newProblem(adminapi.CodeNotFound, "namespace %q has no restore %q", in.Name, in.ID)
	}
	if p := a.admitOwnerChange(ctx); p != nil {
		return nil, p
	}
	return a.stopRestoreOf(ctx, callerOf(ctx).state.OwnerGroup(n), r)
}

func restoreWithID(list []*atollpb.RestoreResponse, id string) *atollpb.RestoreResponse {
	if i := slices.IndexFunc(list, func(r *atollpb.RestoreResponse) bool { return r.Id == id }); i >= 0 {
		return list[i]
	}
	return nil
}

// stopRestoreOf stops a restore that a group's primary has listed.
func (a *api) stopRestoreOf(ctx context.Context, g *atollpb.Group, r *atollpb.RestoreResponse) (*reply[adminapi.Restore], error) {
	c := callerOf(ctx)
	if c.role != atollpb.Role_ROLE_ADMIN && r.TargetId == c.state.Cluster().GetDefaultNamespaceId() {
		return nil, newProblem(adminapi.CodeForbidden, "stopping a restore of the default namespace requires a token with the role admin")
	}
	if _, err := a.auditRequest(ctx, "stop-restore", onNamespace(r.TargetId, "restore", r.Id)); err != nil {
		return nil, err
	}
	got, err := a.sendRestoreRequest(ctx, g, &atollpb.RestoreRequest{Op: atollpb.RestoreOp_RESTORE_OP_STOP, Id: r.Id})
	if err != nil {
		return nil, err
	}
	return &reply[adminapi.Restore]{restoreJSON(ctx, c.state, g, got)}, nil
}

// quotedText matches the form in which a restore's errors name keys.
var quotedText = regexp.MustCompile(`"(\\.|[^"\\])*"`)

// withoutKeys hides the keys in a restore's error, because viewers may not see them. Data nodes send that error only as text.
func withoutKeys(why string) string { return quotedText.ReplaceAllString(why, `"..."`) }

func restoreJSON(ctx context.Context, s *raftfsm.State, g *atollpb.Group, r *atollpb.RestoreResponse) adminapi.Restore {
	out := adminapi.Restore{
		ID: r.Id, State: strings.ToLower(strings.TrimPrefix(r.State.String(), "RESTORE_STATE_")), Namespace: r.Source, Into: fmt.Sprintf("id:%d", r.TargetId), Only: r.Only,
		SourceID: r.SourceId, IntoID: r.TargetId,
		ByOwner: r.ByOwner, Step: r.Step, Done: r.Done, Most: r.Most, Keys: r.Keys, Refused: r.Refused, Why: r.Why, BegunAt: time.UnixMilli(r.BeganMs).UTC(),
	}
	if callerOf(ctx).role == atollpb.Role_ROLE_VIEWER {
		out.Why = withoutKeys(out.Why)
	}
	if !callerOf(ctx).isTenant() {
		out.Group = g.GetId()
	}
	if n := s.Namespace(r.TargetId); n != nil {
		out.Into = n.Name
	}
	if r.AtMs != 0 {
		out.At = new(time.UnixMilli(r.AtMs).UTC())
	}
	if r.EndedMs != 0 {
		out.EndedAt = new(time.UnixMilli(r.EndedMs).UTC())
	}
	return out
}
