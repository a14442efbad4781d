package admin

import (
	"context"
	"time"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
)

type rotateTokenInput struct {
	TokenInput
	ChangeParams
	MatchParams
	Body adminapi.RotateToken
}

func (a *api) rotateToken(ctx context.Context, in *rotateTokenInput) (*reply[adminapi.CreatedTokenReply], error) {
	ref, err := a.tokenRef(ctx, &in.TokenInput, in.ChangeParams, in.MatchParams)
	if err != nil {
		return nil, err
	}
	if p := checkOwnerChangesToken(ctx, ref.ID); p != nil {
		return nil, p
	}
	next := &adminapi.CreateToken{Secret: in.Body.Secret, Label: in.Body.Label}
	if p := checkOwnerChoosesSecret(ctx, next); p != nil {
		return nil, p
	}
	made, refusal := a.newToken(ctx, next, in.ChangeParams)
	if refusal != nil {
		return nil, a.toProblem(refusal)
	}
	if old := callerOf(ctx).state.Token(ref.ID); old != nil { // A retry may find it gone.
		if p := a.checkOwnerCreatesToken(ctx, old.Role, old.ExpiresMs, in.Body.OverlapMs > 0 && !a.isRetry(ctx, in.ChangeParams)); p != nil {
			return nil, p
		}
	}

	command := &raftfsm.RotateToken{TokenRef: ref, Token: made.NewToken, OverlapMs: uint64(in.Body.OverlapMs)}
	result, err := a.proposeTokenChange(ctx, &in.TokenInput, command, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	return a.createdTokenReply(ctx, result, made, in.ChangeParams)
}

type updateTokenInput struct {
	TokenInput
	ChangeParams
	MatchParams
	Body adminapi.UpdateToken
}

func (a *api) updateToken(ctx context.Context, in *updateTokenInput) (*tagged[adminapi.UpdatedToken], error) {
	ref, err := a.tokenRef(ctx, &in.TokenInput, in.ChangeParams, in.MatchParams)
	if err != nil {
		return nil, err
	}
	if p := checkOwnerChangesToken(ctx, ref.ID); p != nil {
		return nil, p
	}
	command, refusal := updateTokenCommand(ref, &in.Body, callerOf(ctx).state.Format())
	if refusal != nil {
		return nil, a.toProblem(refusal)
	}
	if command.SetExpiry {
		if p := checkOwnerLifetime(ctx, callerOf(ctx).state.Token(ref.ID).GetRole(), command.ExpiresMs); p != nil {
			return nil, p
		}
	}
	if p := a.admitOwnerChange(ctx); p != nil {
		return nil, p
	}

	result, err := a.proposeTokenChange(ctx, &in.TokenInput, command, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	state, err := a.stateAt(ctx, result.Revision)
	if err != nil {
		return nil, err
	}
	token := state.Token(in.ID)
	if token == nil {
		return nil, newProblem(adminapi.CodePrecondition, "the change was applied at revision %d, but the token was then revoked", result.Revision)
	}

	out := adminapi.UpdatedToken{Token: tokenJSON(token, in.Name)}
	out.Change = a.changeResponse(ctx, result, in.ChangeParams)
	return &tagged[adminapi.UpdatedToken]{adminapi.ETag(token.ModifiedRevision), out}, nil
}

func updateTokenCommand(ref raftfsm.TokenRef, in *adminapi.UpdateToken, format uint64) (command *raftfsm.UpdateToken, refusal *raftfsm.Error) {
	command = &raftfsm.UpdateToken{TokenRef: ref}
	if in.Label != nil {
		command.SetLabel, command.Label = true, *in.Label
	}
	if in.Rules != nil {
		command.SetRules, command.Rules = true, *in.Rules
	}
	if in.User != nil {
		command.SetUser, command.User = true, *in.User
	}
	if command.Rules, refusal = checkRules(command.Rules, command.User, format); refusal != nil {
		return nil, refusal
	}
	command.SetExpiry = in.ExpiresAt != ""
	if in.ExpiresAt == "" || in.ExpiresAt == "never" {
		return command, nil
	}
	at, err := time.Parse(time.RFC3339, in.ExpiresAt)
	if err != nil {
		return nil, invalid("expires_at", "expires_at must be a time in RFC 3339 format, or never")
	}
	command.ExpiresMs, refusal = expiryMs(at)
	return command, refusal
}
