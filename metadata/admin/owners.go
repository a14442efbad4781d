package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The role owner lets a tenant call some of the operators' operations on its own namespace. This file has what an owner
// may not ask of them. Each check returns nil for a caller who is not a tenant.

// ownerTokensMax is the number of tokens at which an owner can't add one to a namespace.
const ownerTokensMax = 1000

// admitOwnerChange counts a change against the rate that the namespace's owners share. Revocations don't count, so that
// a stolen token can't prevent its own revocation.
func (a *api) admitOwnerChange(ctx context.Context) *problem {
	if c := callerOf(ctx); c.isTenant() && !a.tenants.allowChange(lookUp(c.state, c.tenant).GetId(), a.Now()) {
		return newProblem(adminapi.CodeTooMuch, "a namespace's owners may make %d changes in a row, and then one a minute, so this request was not executed: retry later",
			ownerChangeBurst)
	}
	return nil
}

// checkOwnerCreatesToken checks a new token of the caller's namespace, with its role and its expiry in Unix milliseconds.
// adds is false if the request doesn't raise the number of tokens.
func (a *api) checkOwnerCreatesToken(ctx context.Context, role atollpb.Role, expiresMs int64, adds bool) *problem {
	c := callerOf(ctx)
	if !c.isTenant() {
		return nil
	}
	if tenantRank(role) == 0 {
		return forbiddenAt("body.role", "an owner can't create a token with the role %s: use read-only, read-write or owner", roleWord(role))
	}
	count := 0
	for range c.state.Tokens(lookUp(c.state, c.tenant).GetId()) {
		if count++; adds && count == ownerTokensMax {
			return newProblem(adminapi.CodePrecondition, "the namespace has %d tokens or more, so an owner can't add one: revoke some first", ownerTokensMax)
		}
	}
	if p := checkOwnerLifetime(ctx, role, expiresMs); p != nil {
		return p
	}
	return a.admitOwnerChange(ctx)
}

// checkOwnerLifetime keeps an owner whose access ends from extending it with another owner's token. Applications' tokens
// may outlive the owner who has created them.
func checkOwnerLifetime(ctx context.Context, role atollpb.Role, expiresMs int64) *problem {
	c := callerOf(ctx)
	if c.isTenant() && role == atollpb.Role_ROLE_OWNER && c.expiresMs != 0 && (expiresMs == 0 || expiresMs > c.expiresMs) {
		return forbiddenAt("body.expires_at", "your access expires at %s, so you can't create, rotate or extend an owner's token that expires later: ask an operator",
			timeOf(c.expiresMs).Format("2006-01-02 15:04:05 UTC"))
	}
	return nil
}

// checkOwnerChoosesSecret refuses a chosen secret. The refusal of a secret that is in use would let an owner test
// guesses of other tenants' secrets.
func checkOwnerChoosesSecret(ctx context.Context, in *adminapi.CreateToken) *problem {
	if !callerOf(ctx).isTenant() || cmp.Or(in.Secret, in.Hash, in.ID) == "" {
		return nil
	}
	return forbiddenAt("body.secret", "an owner can't choose a token's secret, hash or id: omit them, and they are generated")
}

// checkOwnerGrantsExemption refuses a token that the namespace's limits wouldn't bind.
func checkOwnerGrantsExemption(ctx context.Context, in *adminapi.CreateToken) *problem {
	if !callerOf(ctx).isTenant() || !in.Exempt {
		return nil
	}
	return forbiddenAt("body.exempt", "an owner can't create a token that is exempt from the namespace's limits: ask an operator")
}

// checkOwnerChangesToken refuses to rotate or update an exempt token. A rotation would give the owner an exempt secret, and an
// update could extend or widen what an operator has granted.
func checkOwnerChangesToken(ctx context.Context, id string) *problem {
	c := callerOf(ctx)
	if !c.isTenant() || !c.state.Token(id).GetExempt() {
		return nil
	}
	return newProblem(adminapi.CodeForbidden, "an owner can't rotate or update a token that is exempt from the namespace's limits: revoke it, or ask an operator")
}

// checkOwnerRestore checks a request to restore the caller's namespace. The data node checks the namespace's state.
func (a *api) checkOwnerRestore(ctx context.Context, in *adminapi.RestoreNamespace) *problem {
	c := callerOf(ctx)
	if !c.isTenant() {
		return nil
	}
	switch created := timeOf(lookUp(c.state, c.tenant).GetCreatedMs()); {
	case in.Into != "":
		return forbiddenAt("body.into", "an owner can restore only in place: omit the target (into), or ask an operator")
	case in.MissingShards:
		return forbiddenAt("body.missing_shards", "an owner can't restore missing shards: ask an operator")
	case in.Group != 0:
		return forbiddenAt("body.group", "an owner can't choose the group to restore from: omit it, or ask an operator")
	case in.At != nil && in.At.Before(created): // The name may have been another tenant's then.
		return invalidAt("body.at", "the point in time (at) is before the namespace was created, at %s", created.Format("2006-01-02 15:04:05 UTC"))
	}
	return a.admitOwnerChange(ctx)
}

// forbiddenAt is like invalidAt, for a value that only other callers may give.
func forbiddenAt(location, format string, args ...any) *problem {
	p := newProblem(adminapi.CodeForbidden, format, args...)
	p.Errors = []adminapi.ProblemField{{Message: p.Detail, Location: location}}
	return p
}

// hideNodeNames tells a tenant whether nodes lack a change, but not which or how many.
func hideNodeNames(change *adminapi.Change) {
	live := len(change.LaggingNodes) > len(change.UnreachableNodes)
	if len(change.UnreachableNodes) > 0 {
		change.UnreachableNodes = []string{"some data nodes"}
	}
	if change.LaggingNodes = slices.Clone(change.UnreachableNodes); live {
		change.LaggingNodes = append(change.LaggingNodes, "some live data nodes")
	}
}
