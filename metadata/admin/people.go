package admin

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/metadata/internal/tenancy/nameindex"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A person is a caller with a session or a token of the identity provider, instead of one of Atoll's tokens. Each sign-in
// rule that matches is like a token that the person holds. A request acts under one of these rules, which requireRole
// chooses, so handlers see the same principal as they would for a token.

// personNamespacesMax bounds the namespaces that get-caller lists.
const personNamespacesMax = 1000

// personBit is set in a person's caller.limitKey, so that it never equals the id of a namespace.
const personBit = 1 << 63

func limitKeyOf(p signin.Person) uint64 { return personBit | binary.BigEndian.Uint64(p.Subject[:]) }

// signedIn is a person whose session or token has been checked.
type signedIn struct {
	signin.Person
	rulesIn func(*raftfsm.State) []*atollpb.SignInRule // returns the rules that match
	noRule  func() error                               // explains why no rule matches
}

// noStateProblem explains why the node has no metadata to check a session with. After a restart, Raft applies the log only once
// there is a leader.
func (a *api) noStateProblem() *problem {
	if a.LocalState != nil {
		if stored, err := a.LocalState(); err == nil && stored.Cluster() != nil {
			return a.noLeaderProblem()
		}
	}
	return newProblem(adminapi.CodeUnavailable, "this metadata node has not joined a cluster yet, so the request was not executed")
}

// personOf checks a bearer token if it is a session or a token of the provider, and otherwise returns nil. It never asks
// the provider about one of Atoll's tokens, whatever its form.
func (a *api) personOf(ctx context.Context, bearer string) (*signedIn, error) {
	isSession, isJWT := strings.HasPrefix(bearer, adminapi.SessionPrefix), strings.HasPrefix(bearer, "eyJ") && strings.Count(bearer, ".") == 2
	switch {
	case !isSession && !isJWT, a.findValidToken(a.Consensus.State(), bearer) != nil:
		return nil, nil
	case len(a.issuers()) == 0 && len(bearer) > adminapi.SecretBytesMax:
		return nil, badBearer{errSignInOff}
	case len(a.issuers()) == 0:
		return nil, nil
	case len(bearer) > adminapi.BearerBytesMax:
		return nil, badBearer{fmt.Errorf("the bearer token is %d bytes long: the maximum is %d bytes", len(bearer), adminapi.BearerBytesMax)}
	case isSession && a.Consensus.State().Cluster() == nil:
		return nil, a.noStateProblem()
	case isSession:
		session, err := a.issuers().Open(bearer, sessionSecret(a.Consensus.State()))
		if err != nil {
			return nil, badBearer{err}
		}
		rulesIn := func(state *raftfsm.State) []*atollpb.SignInRule { return matchingRules(state, session.Matches) }
		return &signedIn{session.Person, rulesIn, func() error {
			return badBearer{errors.New("the session has ended, because its sign-in rules were changed or removed")}
		}}, nil
	}
	identity, err := a.issuers().Verify(ctx, bearer)
	if errors.Is(err, signin.ErrUnavailable) {
		return nil, a.providerProblem(err)
	} else if err != nil {
		return nil, badBearer{fmt.Errorf("the identity provider's token is not valid: %w", err)}
	}
	if a.Consensus.State().MayHaveDroppedRevocation(identity.IssuedMs, a.Now().UnixMilli()) {
		return nil, badBearer{errors.New("the identity provider's token is older than the revocations that the cluster remembers: get a new one")}
	}
	a.recordVerifyingIssuer(ctx, a.Consensus.State())
	rulesIn := func(state *raftfsm.State) []*atollpb.SignInRule { return a.rulesOf(identity, state) }
	return &signedIn{identity.Person, rulesIn, func() error { return noRuleProblem(identity) }}, nil
}

// badBearer is errBadToken with a more precise reason.
type badBearer struct{ error }

func (badBearer) Is(target error) bool { return target == errBadToken }

// sessionSecret returns the secret from which the key of sessions is derived. It is not the cluster's token key, with
// which a data node, or whoever has a backup of the data, could forge an admin's session.
func sessionSecret(state *raftfsm.State) []byte { return state.Authority().GetKey() }

func noRuleProblem(identity *signin.Identity) error {
	if identity.ClientErr != nil {
		return badBearer{fmt.Errorf("the identity provider's token is not valid: %w, and no sign-in rule with the claim azp matches it", identity.ClientErr)}
	}
	command := "atoll access set"
	if issuer := identity.IssuerName(); issuer != "" {
		command += " --issuer " + issuer
	}
	return newProblem(adminapi.CodeForbidden, "no sign-in rule matches %s: an admin can add one with %s. The provider sent these claims: %s",
		identity.Name, command, identity.DescribeClaims())
}

// matchingRules returns the sign-in rules that match, by name.
func matchingRules(state *raftfsm.State, matches func(*atollpb.SignInRule) bool) []*atollpb.SignInRule {
	return slices.DeleteFunc(slices.Clone(state.Cluster().GetSignInRules()), func(r *atollpb.SignInRule) bool { return !matches(r) })
}

// identifyPerson evaluates the sign-in rules of c.state. The caller then acts under its highest cluster role, and has no
// role at all if it has only roles in namespaces.
func (c *caller) identifyPerson() error {
	c.grant = raftfsm.SignInGrant{
		ExpiresMs: c.person.ExpiresMs, Person: c.person.Name, Subject: c.person.SubjectText(), SessionID: c.person.SessionID, IssuedMs: c.person.IssuedMs,
	}
	if feature.PersonFingerprint.EnabledAt(c.state.Format()) {
		c.grant.Fingerprint = c.person.Fingerprint
	}
	if refusal := c.state.CheckSignIn(c.grant); refusal != nil {
		return badBearer{errors.New(refusal.Message)}
	}
	c.rules = c.person.rulesIn(c.state)
	if len(c.rules) == 0 {
		return c.person.noRule()
	}
	c.tokenID, c.expiresMs = adminapi.PersonPrefix+c.person.Name, c.person.ExpiresMs
	c.principal = principal{}
	c.limitKey = limitKeyOf(c.person.Person)
	for _, rule := range c.rules {
		if rank(rule.Role) > rank(c.role) {
			c.role, c.grant.Rule, c.limitKey = rule.Role, rule.ModifiedRevision, 0
		}
	}
	return nil
}

// inNamespace returns a person as a tenant, with the highest role that their rules give in a namespace. ok is false if
// there is none, or no such namespace.
func (c caller) inNamespace(name string) (_ caller, ok bool) {
	n := lookUp(c.state, name)
	c.principal = principal{}
	for _, rule := range c.rules {
		if tenantRank(rule.Role) > tenantRank(c.role) && raftfsm.RuleCovers(rule, n) {
			c.principal = principal{role: rule.Role, tenant: n.Name, suspended: n.Suspended}
			c.grant.Rule, c.grant.NamespaceID = rule.ModifiedRevision, n.Id
		}
	}
	return c, c.isTenant()
}

// actingOn returns the caller with the principal under which it may call an operation. A person's cluster role is
// tried first, because responses to a tenant leave out some fields. namespace is the one in the operation's path, if any.
func (c caller) actingOn(operation, namespace string) (_ caller, ok bool) {
	if ok := allowed(c.principal, operation, namespace); ok || c.person == nil {
		return c, ok
	}
	if tenant, ok := c.inNamespace(namespace); ok && allowed(tenant.principal, operation, namespace) {
		return tenant, true
	}
	return c, operation == "get-caller"
}

// forbiddenToPerson explains why a person may not call an operation. The text is the same for a foreign namespace and
// for a missing one.
func forbiddenToPerson(c caller, operation, namespace string) *problem {
	least, _ := leastTenantRole(operation)
	tenant, member := c.inNamespace(namespace)
	if member && allowed(principal{role: tenant.role, tenant: tenant.tenant}, operation, namespace) {
		return forbidden(tenant.principal, operation, namespace) // The namespace is suspended.
	}
	needs, has := "the cluster role "+roleWord(leastRoleOn(operation, namespace)), "no cluster role"
	if rank(c.role) > 0 {
		has = "the cluster role " + roleWord(c.role)
	}
	if tenantRank(least) > 0 && fullName(namespace) != raftfsm.DefaultNamespace {
		needs += ", or the role " + roleWord(least) + " in the namespace"
		if member {
			has += ", and the role " + roleWord(tenant.role) + " in it"
		} else {
			has += ", and no role in it"
		}
	}
	return newProblem(adminapi.CodeForbidden, "%s requires %s, but %s has %s", operation, needs, c.person.Name, has)
}

// describePerson returns a person, and their session in the form of a token. The token has the role that matters most for
// the namespace, which may be empty.
func (a *api) describePerson(c caller, namespace string) (*adminapi.Person, adminapi.Token) {
	out := &adminapi.Person{Name: c.person.Name, ExpiresAt: timeOf(c.expiresMs)}
	token := adminapi.Token{ID: c.tokenID, Label: c.person.Name, ExpiresAt: &out.ExpiresAt}
	highest := atollpb.Role_ROLE_READ_ONLY
	for _, rule := range c.rules {
		out.Rules = append(out.Rules, rule.Name)
		if tenantRank(rule.Role) > tenantRank(highest) {
			highest = rule.Role
		}
	}
	token.Role = roleWord(highest)
	if rank(c.role) > 0 {
		out.ClusterRole = roleWord(c.role)
		token.Role, token.Namespace = out.ClusterRole, raftfsm.DefaultNamespace
	}
	if tenant, ok := c.inNamespace(namespace); ok && rank(c.role) < rank(atollpb.Role_ROLE_OPERATOR) {
		token.Role, token.Namespace = roleWord(tenant.role), tenant.tenant
	}
	if namespace == "" {
		out.Namespaces, out.MoreNamespaces = a.namespacesOf(c.rules)
	}
	return out, token
}

// namespacesOf returns the first namespaces in which some rules give a role, by name.
func (a *api) namespacesOf(rules []*atollpb.SignInRule) (list []adminapi.NamespaceRole, more bool) {
	roles := map[string]atollpb.Role{}
	for _, rule := range rules {
		if len(rule.NamespaceLabels) == 0 {
			continue
		}
		found := 0
		for n := range a.Names.Search(nameindex.NewQuery("", labelsOf(labelsJSON(rule.NamespaceLabels))), "").Namespaces {
			if !raftfsm.RuleCovers(rule, n) {
				continue
			}
			if tenantRank(rule.Role) > tenantRank(roles[n.Name]) {
				roles[n.Name] = rule.Role
			}
			if found++; found > personNamespacesMax {
				break
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(roles))[:min(len(roles), personNamespacesMax)] {
		list = append(list, adminapi.NamespaceRole{Name: name, Role: roleWord(roles[name])})
	}
	return list, len(roles) > personNamespacesMax
}
