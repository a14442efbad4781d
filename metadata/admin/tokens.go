package admin

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/access/clitoken"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (a *api) registerTokens(h huma.API) {
	const all, one = "/v1/namespaces/{name}/tokens", "/v1/namespaces/{name}/tokens/{id}"
	register(h, http.MethodPost, all, "create-token", "Create a token; its secret is shown only in this answer, and to a retry", a.createToken)
	register(h, http.MethodGet, "/v1/tokens", "list-all-tokens", "List the tokens of all namespaces by id", a.listAllTokens)
	register(h, http.MethodGet, all, "list-tokens", "List a namespace's tokens by id, with their use", a.listTokens)
	register(h, http.MethodGet, one, "get-token", "Show a token", a.getToken)
	register(h, http.MethodPatch, one, "update-token", "Change a token's label, expiry, rules or user name", a.updateToken)
	register(h, http.MethodPost, one+"/rotate", "rotate-token", "Rotate a token; the old one keeps working during an overlap", a.rotateToken)
	register(h, http.MethodDelete, one, "revoke-token", "Revoke a token", a.revokeToken)
	register(h, http.MethodPost, all+"/revoke", "revoke-secret", "Revoke a token by its secret", a.revokeTokenBySecret)
}

type createTokenInput struct {
	NamespaceInput
	ChangeParams
	TrialParams
	Body adminapi.CreateToken
}

func (a *api) createToken(ctx context.Context, in *createTokenInput) (*reply[adminapi.CreatedTokenReply], error) {
	id, err := namespaceToChange(ctx, in.Name, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	if p := checkOwnerChoosesSecret(ctx, &in.Body); p != nil {
		return nil, p
	}
	if p := checkOwnerGrantsExemption(ctx, &in.Body); p != nil {
		return nil, p
	}
	made, refusal := a.newToken(ctx, &in.Body, in.ChangeParams)
	if refusal != nil {
		return nil, a.toProblem(refusal)
	}
	if p := a.checkOwnerCreatesToken(ctx, made.Role, made.ExpiresMs, !a.isRetry(ctx, in.ChangeParams)); p != nil {
		return nil, p
	}

	// Set Restore, which rejects revoked secrets, whenever the caller chooses the token id. The same Idempotency-Key
	// and token id always derive the same secret. Once the state machine has forgotten the request, repeating it could
	// otherwise revive a revoked secret.
	command := &raftfsm.CreateToken{NamespaceID: id, Token: made.NewToken, Restore: in.Body.ID != "", Exempt: in.Body.Exempt}
	caller := callerOf(ctx)
	temporary := clitoken.IsTemporary(in.Body.Label, a.Now(), in.Body.ExpiresAt)
	if feature.PersonRecords.EnabledAt(caller.state.Format()) {
		command.Temporary = temporary
		command.FromHash = in.Body.Hash != ""
	} else if temporary && caller.expiresMs != 0 {
		command.Token.ExpiresMs = min(command.Token.ExpiresMs, caller.expiresMs)
	}
	ctx, result, err := a.proposeOrDryRun(ctx, command, in.ChangeParams, in.TrialParams)
	if err != nil {
		return nil, withNamespaceName(ctx, in.Name, err)
	}
	return a.createdTokenReply(ctx, result, made, in.ChangeParams)
}

// createdTokenReply builds the response to a change that has created a token.
func (a *api) createdTokenReply(ctx context.Context, result raftfsm.Result, made pendingToken, p ChangeParams) (*reply[adminapi.CreatedTokenReply], error) {
	state, err := a.stateAt(ctx, result.Revision)
	if err != nil {
		return nil, err
	}
	created := createdToken(state, state.Namespace(result.NamespaceID), result, made)
	if created == nil {
		return nil, newProblem(adminapi.CodePrecondition, "the token was created at revision %d, but was then revoked", result.Revision)
	}

	out := adminapi.CreatedTokenReply{Token: *created}
	if callerOf(ctx).dryRun != nil {
		out.Token.Secret = "" // a dry run's secret would never work
	}
	out.Change = a.changeResponse(ctx, result, p)
	return &reply[adminapi.CreatedTokenReply]{out}, nil
}

type listTokensInput struct {
	NamespaceInput
	PageParams
}

func (a *api) listTokens(ctx context.Context, in *listTokensInput) (*reply[adminapi.TokenList], error) {
	n, err := namespaceNamed(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	uses, err := a.fetchTokenUsage(ctx, n.Id)
	if err != nil {
		return nil, err
	}
	state := callerOf(ctx).state
	out := adminapi.TokenList{Revision: state.Revision()}
	out.Tokens, out.Next = paginate(state.Tokens(n.Id), in.Limit, func(t *atollpb.Token) (adminapi.Token, bool) {
		return withPerson(ctx, uses.describeToken(t, n.Name), t), t.Id > in.After
	}, func(t adminapi.Token) string { return t.ID })
	return &reply[adminapi.TokenList]{out}, nil
}

// listAllTokens lists the tokens of all namespaces. It omits usage statistics, which can only be fetched for one
// namespace at a time.
func (a *api) listAllTokens(ctx context.Context, in *PageParams) (*reply[adminapi.TokenList], error) {
	caller := callerOf(ctx)
	state := caller.state
	out := adminapi.TokenList{Revision: state.Revision()}
	out.Tokens, out.Next = paginate(state.TokensAfter(in.After), in.Limit, func(t *atollpb.Token) (adminapi.Token, bool) {
		token := tokenJSON(t, state.Namespace(t.NamespaceId).GetName())
		if caller.role == atollpb.Role_ROLE_ADMIN {
			token.Hash = hashText(state.Cluster().TokenKey, t.Hash)
		}
		return withPerson(ctx, token, t), true
	}, func(t adminapi.Token) string { return t.ID })
	return &reply[adminapi.TokenList]{out}, nil
}

// withPerson adds the person behind a token to its description, unless the caller is a tenant, who must not learn the names of
// the cluster's operators.
func withPerson(ctx context.Context, out adminapi.Token, t *atollpb.Token) adminapi.Token {
	if !callerOf(ctx).isTenant() {
		out.Person = t.Origin.GetPerson()
	}
	return out
}

// TokenInput names a token of a namespace.
type TokenInput struct {
	NamespaceInput
	ID string `path:"id" example:"tok_2f6n4c5dbu7t3qkzq6m3h4a5wi"`
}

// find returns the token and its namespace in the caller's state.
func (in *TokenInput) find(ctx context.Context) (*atollpb.Namespace, *atollpb.Token, error) {
	state := callerOf(ctx).state
	n, token := lookUp(state, in.Name), state.Token(in.ID)
	if n == nil || token == nil || token.NamespaceId != n.Id {
		return n, nil, in.notFound()
	}
	return n, token, nil
}

// notFound quotes the id only if it can't be a secret.
func (in *TokenInput) notFound() *problem {
	if strings.HasPrefix(in.ID, adminapi.TokenIDPrefix) && isTokenID(in.ID) {
		return newProblem(adminapi.CodeNotFound, "namespace %q has no token %q", in.Name, in.ID)
	}
	return newProblem(adminapi.CodeNotFound, "namespace %q has no such token", in.Name)
}

func (a *api) getToken(ctx context.Context, in *TokenInput) (*tagged[adminapi.Token], error) {
	n, token, err := in.find(ctx)
	if err != nil {
		return nil, err
	}
	uses, err := a.fetchTokenUsage(ctx, n.Id)
	if err != nil {
		return nil, err
	}
	return &tagged[adminapi.Token]{adminapi.ETag(token.ModifiedRevision), withPerson(ctx, uses.describeToken(token, n.Name), token)}, nil
}

// tokenRef builds the reference to the token for a command. A retry may find the token or its namespace gone, and the
// state machine then returns the result that it remembers. The reference is empty in that case, because a text that
// names no token may be a secret.
func (a *api) tokenRef(ctx context.Context, in *TokenInput, p ChangeParams, m MatchParams) (ref raftfsm.TokenRef, err error) {
	n, token, err := in.find(ctx)
	if err == nil {
		ref.ID, ref.NamespaceID = token.Id, n.Id
	} else if !a.isRetry(ctx, p) {
		return ref, err
	}
	ref.ExpectedRevision, err = m.expectedRevision()
	return ref, err
}

// proposeTokenChange proposes a change to a token. It rewrites a not-found error to use the names from the request.
func (a *api) proposeTokenChange(ctx context.Context, in *TokenInput, c raftfsm.Command, p ChangeParams) (raftfsm.Result, error) {
	result, err := a.propose(ctx, c, p)
	if isCode(err, adminapi.CodeNotFound) {
		err = in.notFound()
	}
	return result, err
}

func isCode(err error, code string) bool {
	p, ok := errors.AsType[*problem](err)
	return ok && p.Code() == code
}
