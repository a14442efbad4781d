package admin

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (a *api) registerRestores(h huma.API) {
	const all = "/v1/restores"
	register(h, http.MethodPost, "/v1/namespaces/{name}/restore", "restore-namespace", "Restore a namespace to a point in time, or clone it", a.restoreNamespace)
	register(h, http.MethodGet, all, "list-restores", "Show the restore that is under way, or the last one", a.listRestores)
	register(h, http.MethodDelete, all+"/{id}", "stop-restore", "Cancel a running restore", a.stopRestore)
}

type restoreNamespaceInput struct {
	NamespaceInput
	ChangeParams
	Body adminapi.RestoreNamespace
}

func (a *api) restoreNamespace(ctx context.Context, in *restoreNamespaceInput) (*reply[adminapi.BegunRestore], error) {
	state := callerOf(ctx).state
	command := &raftfsm.RestoreNamespace{Source: in.Name, Only: in.Body.Only}
	source := lookUp(state, in.Name)
	if source != nil {
		command.Source = source.Name
	}
	target := source
	switch {
	case in.Body.Into != "" && in.Body.Into == in.Name:
		return nil, invalidAt("body.into", "the target (into) must differ from the namespace that is being restored: omit it to restore in place")
	case fullName(in.Body.Into) == raftfsm.DefaultNamespace: // only admins may change the default namespace
		return nil, invalidAt("body.into", "the target (into) can't be the default namespace")
	case in.Body.Into != "":
		if target = lookUp(state, in.Body.Into); target == nil {
			command.Name = in.Body.Into
		}
	case source == nil:
		return nil, newProblem(adminapi.CodeNotFound, "namespace %q was not found: to restore a deleted namespace, set into to the name of a new one", in.Name)
	case in.Body.At == nil:
		return nil, invalidAt("body.at", "at is missing: give the point in time to restore")
	}
	if target != nil {
		command.ID = target.Id
	}
	if in.Body.At != nil {
		if command.AtMs = in.Body.At.UnixMilli(); command.AtMs <= 0 { // 0 would mean now
			return nil, invalidAt("body.at", "the point in time (at) must be after the start of 1970")
		}
	}
	if state.Format() >= raftfsm.RequestAuditFormat {
		command.SourceID = restoreSourceID(state, command.Source, command.AtMs)
	}
	ask := &atollpb.RestoreRequest{
		Op: atollpb.RestoreOp_RESTORE_OP_CHECK, Source: command.Source, AtMs: command.AtMs, TargetId: command.ID, Copy: in.Body.Into != "" && command.Only == "", Only: command.Only,
		GroupNamed: in.Body.Group != 0,
	}
	// Skip the check for a retried request, because its restore may already be running or finished.
	if !a.isRetry(ctx, in.ChangeParams) {
		if err := a.checkRestore(ctx, command, ask, in.Body.Group); err != nil {
			return nil, err
		}
	}
	sourceID := namedAt(state, command.Source, command.AtMs).GetId()
	result, state, err := a.proposeAndRead(ctx, command, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	if n := state.Namespace(sourceID); n != nil { // It may have been renamed meanwhile, and another may have taken its name.
		ask.Source = n.Name
	}
	ask.Op, ask.TargetId, ask.Revision = atollpb.RestoreOp_RESTORE_OP_BEGIN, result.NamespaceID, result.Revision
	if result.Repeated {
		ask.Op = atollpb.RestoreOp_RESTORE_OP_SHOW
	}
	group := state.OwnerGroup(state.Namespace(result.NamespaceID))
	got, err := a.sendRestoreRequest(ctx, group, ask)
	if err != nil {
		return nil, err
	}
	if result.Repeated && (got.TargetId != ask.TargetId || got.AtMs != ask.AtMs || got.Only != ask.Only) {
		return nil, newProblem(adminapi.CodePrecondition, "the restore was requested at revision %d, but its data node no longer has a record of it: "+
			"check whether the data was restored, and otherwise retry with another %s",
			result.Revision, adminapi.IdempotencyKey)
	}
	out := adminapi.BegunRestore{Restore: restoreJSON(state, group, got)}
	out.Change = a.changeResponse(ctx, result, in.ChangeParams)
	return &reply[adminapi.BegunRestore]{out}, nil
}

// sendRestoreRequest sends a request about point-in-time restores to a group's primary.
func (a *api) sendRestoreRequest(ctx context.Context, g *atollpb.Group, r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
	state := callerOf(ctx).state
	primary := state.Node(g.GetPrimary())
	if primary == nil {
		return nil, newProblem(adminapi.CodeUnavailable, "group %d has no primary", g.GetId())
	}
	r.ClusterId, r.ToNodeId, r.WireVersion, r.TokenId = state.Cluster().GetClusterId(), primary.Id, rpc.WireVersion, callerOf(ctx).tokenID
	conn, err := a.DataConn(primary.ClusterAddr)
	if err != nil {
		return nil, a.toProblem(err)
	}
	got, err := atollpb.NewReplicationClient(conn).Restore(ctx, r)
	if err != nil {
		return nil, restoreProblem(primary.Id, err)
	}
	return got, nil
}

// restoreProblem converts the gRPC error of a primary's restore call to a problem.
func restoreProblem(node string, err error) error {
	said := status.Convert(err).Message()
	switch status.Code(err) {
	case codes.NotFound:
		return newProblem(adminapi.CodeNotFound, "%s", said)
	case codes.AlreadyExists:
		return newProblem(adminapi.CodeExists, "%s", said)
	case codes.OutOfRange:
		return invalidAt("body.at", "%s", said)
	case codes.Aborted, codes.ResourceExhausted, codes.DataLoss, codes.FailedPrecondition:
		return newProblem(adminapi.CodePrecondition, "%s", said)
	case codes.Canceled, codes.DeadlineExceeded:
		return newProblem(adminapi.CodeIndeterminate, "node %q has not answered in time: atoll ns restores shows whether the restore has begun", node)
	case codes.Unimplemented:
		return newProblem(adminapi.CodeUpgradePending, "node %q runs an earlier release that can't restore namespaces: upgrade it first", node)
	}
	return newProblem(adminapi.CodeUnavailable, "the restore request to node %q failed: %s", node, said)
}

type listRestoresInput struct {
	Group uint32 `query:"group" doc:"only the restore of this group, which works while other groups are down"`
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
		got, err := a.sendRestoreRequest(ctx, g, &atollpb.RestoreRequest{Op: atollpb.RestoreOp_RESTORE_OP_SHOW})
		if isCode(err, adminapi.CodeUpgradePending) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if got.State != atollpb.RestoreState_RESTORE_STATE_NONE {
			out.Restores = append(out.Restores, restoreJSON(state, g, got))
		}
	}
	return &reply[adminapi.RestoreList]{out}, nil
}

type stopRestoreInput struct {
	ID string `path:"id" maxLength:"64"`
}

func (a *api) stopRestore(ctx context.Context, in *stopRestoreInput) (*reply[adminapi.Restore], error) {
	state := callerOf(ctx).state
	var unreachable error // The restore may be in a later group.
	for g := range state.Groups() {
		if g.Primary == "" {
			continue
		}
		running, err := a.sendRestoreRequest(ctx, g, &atollpb.RestoreRequest{Op: atollpb.RestoreOp_RESTORE_OP_SHOW})
		if err != nil {
			unreachable = err
		}
		if err != nil || running.Id != in.ID {
			continue
		}
		if callerOf(ctx).role != atollpb.Role_ROLE_ADMIN && running.TargetId == state.Cluster().GetDefaultNamespaceId() {
			return nil, newProblem(adminapi.CodeForbidden, "stopping a restore of the default namespace requires a token with the role admin")
		}
		if _, err := a.auditRequest(ctx, "stop-restore", onNamespace(running.TargetId, "restore", running.Id)); err != nil {
			return nil, err
		}
		got, err := a.sendRestoreRequest(ctx, g, &atollpb.RestoreRequest{Op: atollpb.RestoreOp_RESTORE_OP_STOP, Id: in.ID})
		if err != nil {
			return nil, err
		}
		return &reply[adminapi.Restore]{restoreJSON(state, g, got)}, nil
	}
	if unreachable != nil {
		return nil, unreachable
	}
	return nil, newProblem(adminapi.CodeNotFound, "restore %q is not running", in.ID)
}

func restoreJSON(s *raftfsm.State, g *atollpb.Group, r *atollpb.RestoreResponse) adminapi.Restore {
	out := adminapi.Restore{
		ID: r.Id, State: strings.ToLower(strings.TrimPrefix(r.State.String(), "RESTORE_STATE_")), Namespace: r.Source, Into: fmt.Sprintf("id:%d", r.TargetId), Only: r.Only,
		Group: g.GetId(), Step: r.Step, Done: r.Done, Most: r.Most, Keys: r.Keys, Refused: r.Refused, Why: r.Why, BegunAt: time.UnixMilli(r.BeganMs).UTC(),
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
