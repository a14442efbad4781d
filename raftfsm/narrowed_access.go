package raftfsm

import (
	"slices"

	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// narrowsAccess reports whether a node that lacks the transaction would allow a client something that is now forbidden, at once or
// after its region's promotion. It looks only at the changed records, so it covers every command. The answer is not part of the state.
//
// Sessions and invitations don't count, because they are checked by linearizable reads, and a promotion ends them all. Names and limits
// don't either, because they forbid the holder of a secret no command and no key.
func (t *txn) narrowsAccess() bool {
	return slices.ContainsFunc(t.touched, func(change touched) bool {
		if change.before == nil {
			return false
		}
		switch old := change.before.Interface().(type) {
		case *atollpb.Token:
			return tokenNarrowed(old, t.Token(old.Id))
		case *atollpb.Namespace:
			return namespaceNarrowed(old, t.Namespace(old.Id), t.Cluster().GetSignInRules())
		case *atollpb.SignInRule:
			return !slices.ContainsFunc(t.Cluster().GetSignInRules(), func(r *atollpb.SignInRule) bool { return r.Name == old.Name && ruleIncludes(r, old) })
		case *atollpb.ClusterInfo:
			isNew := func(r *atollpb.PersonRevocation) bool { return r.Revision == t.index }
			return t.Cluster().RequireToken && !old.RequireToken || slices.ContainsFunc(t.Cluster().PersonRevocations, isNew)
		}
		return false
	})
}

func tokenNarrowed(old, now *atollpb.Token) bool {
	if now == nil {
		return true
	}
	expiresEarlier := now.ExpiresMs != 0 && (old.ExpiresMs == 0 || now.ExpiresMs < old.ExpiresMs)
	return expiresEarlier || !acl.Includes(now.Rules, old.Rules)
}

func namespaceNarrowed(old, now *atollpb.Namespace, rules []*atollpb.SignInRule) bool {
	if old.State != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
		return false
	}
	if now == nil || now.State != old.State {
		return true
	}
	if now.Suspended && !old.Suspended || now.ReadOnly && !old.ReadOnly {
		return true
	}
	return slices.ContainsFunc(rules, func(r *atollpb.SignInRule) bool { return RuleCovers(r, old) && !RuleCovers(r, now) })
}

// ruleIncludes reports whether outer gives everybody at least what inner gives them.
func ruleIncludes(outer, inner *atollpb.SignInRule) bool {
	if outer.Issuer != inner.Issuer || !roleIncludes(outer.Role, inner.Role) {
		return false
	}
	if outer.EmailCheck == atollpb.EmailCheck_EMAIL_CHECK_REQUIRED && inner.EmailCheck != outer.EmailCheck {
		return false
	}
	// The claim azp also admits the tokens of another client, so a rule that drops it may match fewer.
	isClient := func(l *atollpb.Label) bool { return l.Key == "azp" }
	if slices.ContainsFunc(inner.Claims, isClient) && !slices.ContainsFunc(outer.Claims, isClient) {
		return false
	}
	return hasAllLabels(inner.Claims, outer.Claims) && hasAllLabels(inner.NamespaceLabels, outer.NamespaceLabels)
}

func roleIncludes(outer, inner atollpb.Role) bool {
	ascending := []atollpb.Role{
		atollpb.Role_ROLE_READ_ONLY, atollpb.Role_ROLE_READ_WRITE, atollpb.Role_ROLE_OWNER, atollpb.Role_ROLE_OPERATOR, atollpb.Role_ROLE_ADMIN,
	}
	if inner == atollpb.Role_ROLE_VIEWER {
		ascending = []atollpb.Role{inner, atollpb.Role_ROLE_OPERATOR, atollpb.Role_ROLE_ADMIN}
	}
	return slices.Index(ascending, outer) >= slices.Index(ascending, inner)
}

func hasAllLabels(labels, wanted []*atollpb.Label) bool {
	return !slices.ContainsFunc(wanted, func(l *atollpb.Label) bool { return !hasLabel(labels, l.Key, l.Value) })
}
