package admin

import (
	"context"
	"net/http"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (a *api) registerNamespaces(h huma.API) {
	const all, one = "/v1/namespaces", "/v1/namespaces/{name}"
	register(h, http.MethodPost, all, "create-namespace", "Create a namespace, with a first token if asked", a.createNamespace)
	register(h, http.MethodGet, all, "list-namespaces", "List or search the namespaces", a.listNamespaces)
	register(h, http.MethodGet, one, "get-namespace", "Show a namespace", a.getNamespace)
	register(h, http.MethodGet, one+"/history", "get-history", "Show a namespace's past usage", a.getNamespacePastUsage)
	register(h, http.MethodPatch, one, "update-namespace", "Change a namespace's settings", a.updateNamespace)
	register(h, http.MethodDelete, one, "delete-namespace", "Delete a namespace and its tokens; its data is deleted after the grace period", a.deleteNamespace)
}

type createNamespaceInput struct {
	ChangeParams
	TrialParams
	Body adminapi.CreateNamespace
}

func (a *api) createNamespace(ctx context.Context, in *createNamespaceInput) (*tagged[adminapi.CreatedNamespace], error) {
	durability, refusal := durabilityOf("durability", in.Body.Durability)
	if refusal != nil {
		return nil, a.toProblem(refusal)
	}
	command := &raftfsm.CreateNamespace{
		Name: in.Body.Name, Durability: durability, Labels: labelsOf(in.Body.Labels), GroupSelector: labelsOf(in.Body.GroupSelector),
	}
	copySwitches(command, &in.Body)
	if command.Limits, refusal = limitsOf(callerOf(ctx).state.Format(), in.Body.Limits, func(l adminapi.SetLimit) adminapi.SetLimit { return l }); refusal != nil {
		return nil, a.toProblem(refusal)
	}
	if command.Eviction, refusal = evictionOf(in.Body.Eviction); refusal != nil {
		return nil, a.toProblem(refusal)
	}
	made, err := a.buildInitialToken(ctx, in.Body.Token, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	command.Tokens = made.asSlice()
	if !a.isRetry(ctx, in.ChangeParams) {
		if ctx, err = a.placeNamespace(ctx, command, in); err != nil {
			return nil, err
		}
	}

	ctx, result, err := a.proposeOrDryRun(ctx, command, in.ChangeParams, in.TrialParams)
	if err != nil {
		return nil, err
	}
	return a.createdNamespaceReply(ctx, result, made, in.ChangeParams)
}

// buildInitialToken builds the token to be created together with a namespace, if the request asks for a token.
func (a *api) buildInitialToken(ctx context.Context, in *adminapi.CreateToken, p ChangeParams) (pendingToken, error) {
	if in == nil {
		return pendingToken{}, nil
	}
	made, refusal := a.newToken(ctx, in, p)
	if refusal == nil && in.ID != "" {
		refusal = invalid("id", "id can't be set for a token that is created with its namespace: create the token separately")
	}
	if refusal == nil && in.Exempt {
		refusal = invalid("exempt", "exempt can't be set for a token that is created with its namespace: create the token separately")
	}
	if refusal != nil {
		refusal.Field = "token." + refusal.Field
		return pendingToken{}, a.toProblem(refusal)
	}
	return made, nil
}

// createdNamespaceReply builds the response to the creation or undeletion of a namespace.
func (a *api) createdNamespaceReply(ctx context.Context, result raftfsm.Result, made pendingToken, p ChangeParams) (*tagged[adminapi.CreatedNamespace], error) {
	state, err := a.stateAt(ctx, result.Revision)
	if err != nil {
		return nil, err
	}
	namespace := state.Namespace(result.NamespaceID)
	if namespace == nil || namespace.State != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
		return nil, newProblem(adminapi.CodePrecondition, "the namespace was created at revision %d, but was then deleted", result.Revision)
	}

	out := adminapi.CreatedNamespace{Namespace: namespaceJSON(namespace)}
	out.Namespace.ClientURL = a.clientURL(state)
	if len(result.TokenIDs) > 0 && callerOf(ctx).dryRun == nil {
		out.Token = createdToken(state, namespace, result, made)
	}
	out.Change = a.changeResponse(ctx, result, p)
	return &tagged[adminapi.CreatedNamespace]{etagOf(ctx, &out.Namespace), out}, nil
}

// etagOf returns the ETag of a changed namespace. A dry run creates no real revision, so etagOf then clears
// n.ModifiedRevision and returns "".
func etagOf(ctx context.Context, n *adminapi.Namespace) string {
	if callerOf(ctx).dryRun != nil {
		n.ModifiedRevision = 0
		return ""
	}
	return adminapi.ETag(n.ModifiedRevision)
}

// NamespaceInput names a namespace.
type NamespaceInput struct {
	Name string `path:"name"`
}

func (a *api) getNamespace(ctx context.Context, in *NamespaceInput) (*tagged[adminapi.Namespace], error) {
	n, err := namespaceNamed(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	reports, err := a.Control.Uses(ctx, n.Id)
	if err != nil {
		return nil, a.toProblem(err)
	}
	out := namespaceJSON(n)
	out.Importing, out.ClientURL = importing(callerOf(ctx).state, reports, n), a.clientURL(callerOf(ctx).state)
	setUsage(&out, callerOf(ctx).state, reports)
	if callerOf(ctx).isTenant() {
		return &tagged[adminapi.Namespace]{Body: tenantView(&out)}, nil
	}
	return &tagged[adminapi.Namespace]{adminapi.ETag(n.ModifiedRevision), out}, nil
}

// namespaceNamed returns the active namespace with this name. It uses the metadata state that was read when the request
// was authenticated.
func namespaceNamed(ctx context.Context, name string) (*atollpb.Namespace, error) {
	n := lookUp(callerOf(ctx).state, name)
	if n == nil {
		return nil, newProblem(adminapi.CodeNotFound, "namespace %q was not found", name)
	}
	return n, nil
}

// namespaceToChange returns the id of the namespace that a change names. A retry may find the namespace renamed or
// deleted. With an Idempotency-Key it therefore returns the unused id 0 instead of an error: the command is proposed
// anyway, and the state machine returns the result that it remembers for the key.
func namespaceToChange(ctx context.Context, name string, p ChangeParams) (uint64, error) {
	n, err := namespaceNamed(ctx, name)
	if err != nil && p.IdempotencyKey == "" {
		return 0, err
	}
	return n.GetId(), nil
}

// withNamespaceName replaces the state machine's not-found error for the id 0 of namespaceToChange by an error that has
// the name from the request. It returns other errors unchanged.
func withNamespaceName(ctx context.Context, name string, err error) error {
	if _, notFound := namespaceNamed(ctx, name); notFound != nil && isCode(err, adminapi.CodeNotFound) {
		return notFound
	}
	return err
}

// lookUp finds an active namespace by name, and accepts "default" for the default namespace.
func lookUp(state *raftfsm.State, name string) *atollpb.Namespace {
	return state.NamespaceByName(fullName(name))
}

// fullName maps "default" to the default namespace's real name, and returns other names unchanged. No namespace can be
// named "default".
func fullName(name string) string {
	if name == "default" {
		return raftfsm.DefaultNamespace
	}
	return name
}

type updateNamespaceInput struct {
	NamespaceInput
	ChangeParams
	TrialParams
	MatchParams
	Body adminapi.UpdateNamespace
}

func (a *api) updateNamespace(ctx context.Context, in *updateNamespaceInput) (*tagged[adminapi.UpdatedNamespace], error) {
	id, err := namespaceToChange(ctx, in.Name, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	command, err := a.buildUpdateNamespaceCommand(ctx, id, in)
	if err != nil {
		return nil, err
	}

	ctx, result, err := a.proposeOrDryRun(ctx, command, in.ChangeParams, in.TrialParams)
	if err != nil {
		return nil, withNamespaceName(ctx, in.Name, err)
	}
	state, err := a.stateAt(ctx, result.Revision)
	if err != nil {
		return nil, err
	}
	n := state.Namespace(result.NamespaceID)
	if n == nil || n.State != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
		return nil, newProblem(adminapi.CodePrecondition, "the change was applied at revision %d, but the namespace was then deleted", result.Revision)
	}

	out := adminapi.UpdatedNamespace{Namespace: namespaceJSON(n)}
	if reports, err := a.Control.Reports(ctx); err == nil { // the update has succeeded even if this fails
		out.Namespace.Importing = importing(callerOf(ctx).state, reports, n)
	}
	out.Change = a.changeResponse(ctx, result, in.ChangeParams)
	return &tagged[adminapi.UpdatedNamespace]{etagOf(ctx, &out.Namespace), out}, nil
}

// buildUpdateNamespaceCommand converts the request to an UpdateNamespace command.
func (a *api) buildUpdateNamespaceCommand(ctx context.Context, id uint64, in *updateNamespaceInput) (*raftfsm.UpdateNamespace, error) {
	revision, err := in.expectedRevision()
	if err != nil {
		return nil, err
	}
	command := &raftfsm.UpdateNamespace{ID: id, ExpectedRevision: revision, Name: in.Body.Name, Labels: labelChanges(in.Body.Labels)}
	copySwitchChanges(command, &in.Body)
	if events := in.Body.NotifyEvents; events != nil {
		command.SetNotify, command.NotifyEvents = true, *events
	}
	if selector := in.Body.GroupSelector; selector != nil {
		command.SetSelector, command.GroupSelector = true, labelsOf(*selector)
	}
	var refusal *raftfsm.Error
	command.Limits, refusal = limitsOf(callerOf(ctx).state.Format(), in.Body.Limits, limitOrNone)
	if refusal == nil {
		command.Durability, refusal = durabilityOf("durability", in.Body.Durability)
	}
	if refusal == nil {
		command.Eviction, refusal = evictionOf(in.Body.Eviction)
	}
	if refusal != nil {
		return nil, a.toProblem(refusal)
	}
	// Before format version 3 every namespace has noeviction and no cluster mode, so a request for these needn't wait
	// for the upgrade.
	if command.ClusterMode == raftfsm.Off && !feature.ClusterMode.EnabledAt(callerOf(ctx).state.Format()) {
		command.ClusterMode = raftfsm.Unchanged
	}
	// Without shards, nothing is broadcast in any format version.
	state := callerOf(ctx).state
	if command.BroadcastEvents == raftfsm.Off && !feature.LocalEvents.EnabledAt(state.Format()) && !placement.Sharded(state.Namespace(id)) {
		command.BroadcastEvents = raftfsm.Unchanged
	}
	command.SetEviction = command.Eviction.Evicts() || in.Body.Eviction != "" && feature.Eviction.EnabledAt(callerOf(ctx).state.Format())
	return command, nil
}
