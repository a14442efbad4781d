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

func (a *api) registerDeletedNamespaces(h huma.API) {
	const all, one = "/v1/deleted-namespaces", "/v1/deleted-namespaces/{id}"
	register(h, http.MethodGet, all, "list-deleted-namespaces", "List the deleted namespaces that are in their grace period or not yet purged by every node", a.listDeletedNamespaces)
	register(h, http.MethodGet, one, "get-deleted-namespace", "Show a deleted namespace", a.getDeletedNamespace)
	register(h, http.MethodPost, one+"/undelete", "undelete-namespace", "Undelete a namespace during its grace period, without its old tokens", a.undeleteNamespace)
	register(h, http.MethodPost, one+"/purge", "purge-namespace", "End a deleted namespace's grace period and delete its data now", a.purgeNamespace)
}

type deleteNamespaceInput struct {
	NamespaceInput
	ChangeParams
	TrialParams
	MatchParams
	Now bool `query:"now" doc:"skip the grace period: the data is deleted immediately and can't be recovered"`
}

func (a *api) deleteNamespace(ctx context.Context, in *deleteNamespaceInput) (*reply[adminapi.DeletedNamespaceReply], error) {
	id, err := namespaceToChange(ctx, in.Name, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	revision, err := in.expectedRevision()
	if err != nil {
		return nil, err
	}
	command := &raftfsm.DeleteNamespace{ID: id, ExpectedRevision: revision}
	if !in.Now && a.DeleteGrace > 0 {
		command.PurgeAtMs = a.Now().Add(a.DeleteGrace).UnixMilli()
	}

	ctx, result, err := a.proposeOrDryRun(ctx, command, in.ChangeParams, in.TrialParams)
	if err != nil {
		return nil, withNamespaceName(ctx, in.Name, err)
	}
	return a.deletedNamespaceReply(ctx, result, in.ChangeParams)
}

// deletedNamespaceReply builds the response to the deletion or purge of a namespace.
func (a *api) deletedNamespaceReply(ctx context.Context, result raftfsm.Result, p ChangeParams) (*reply[adminapi.DeletedNamespaceReply], error) {
	state, err := a.stateAt(ctx, result.Revision)
	if err != nil {
		return nil, err
	}
	out := adminapi.DeletedNamespaceReply{}
	if n := state.Namespace(result.NamespaceID); n != nil && n.State != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
		out.Namespace = new(deletedJSON(state, n))
	}
	out.Change = a.changeResponse(ctx, result, p)
	return &reply[adminapi.DeletedNamespaceReply]{out}, nil
}

func (a *api) listDeletedNamespaces(ctx context.Context, in *PageParams) (*reply[adminapi.DeletedNamespaceList], error) {
	after, err := in.afterID()
	if err != nil {
		return nil, err
	}
	state := callerOf(ctx).state
	out := adminapi.DeletedNamespaceList{Revision: state.Revision()}
	out.Namespaces, out.Next = paginate(state.DeletedNamespaces(after), in.Limit,
		func(n *atollpb.Namespace) (adminapi.DeletedNamespace, bool) { return deletedJSON(state, n), true },
		func(n adminapi.DeletedNamespace) string { return strconv.FormatUint(n.ID, 10) })
	return &reply[adminapi.DeletedNamespaceList]{out}, nil
}

// DeletedInput identifies a deleted namespace by id, because its name may have been reused.
type DeletedInput struct {
	ID uint64 `path:"id" minimum:"1" example:"42"`
}

func (a *api) getDeletedNamespace(ctx context.Context, in *DeletedInput) (*tagged[adminapi.DeletedNamespace], error) {
	state := callerOf(ctx).state
	n := state.Namespace(in.ID)
	if n == nil || n.State == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
		return nil, newProblem(adminapi.CodeNotFound, "there is no deleted namespace %d", in.ID)
	}
	return &tagged[adminapi.DeletedNamespace]{adminapi.ETag(n.ModifiedRevision), deletedJSON(state, n)}, nil
}

type undeleteInput struct {
	DeletedInput
	ChangeParams
	MatchParams
	Body adminapi.Undelete
}

func (a *api) undeleteNamespace(ctx context.Context, in *undeleteInput) (*tagged[adminapi.CreatedNamespace], error) {
	revision, err := in.expectedRevision()
	if err != nil {
		return nil, err
	}
	made, err := a.buildInitialToken(ctx, in.Body.Token, in.ChangeParams)
	if err != nil {
		return nil, err
	}

	command := &raftfsm.UndeleteNamespace{ID: in.ID, ExpectedRevision: revision, Name: in.Body.Name, Tokens: made.asSlice()}
	result, err := a.propose(ctx, command, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	return a.createdNamespaceReply(ctx, result, made, in.ChangeParams)
}

type purgeInput struct {
	DeletedInput
	ChangeParams
	MatchParams
}

func (a *api) purgeNamespace(ctx context.Context, in *purgeInput) (*reply[adminapi.DeletedNamespaceReply], error) {
	revision, err := in.expectedRevision()
	if err != nil {
		return nil, err
	}

	result, err := a.propose(ctx, &raftfsm.PurgeNamespace{ID: in.ID, ExpectedRevision: revision}, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	return a.deletedNamespaceReply(ctx, result, in.ChangeParams)
}
