package raftfsm

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// The bounds of sign-in rules. The rules are part of the cluster's record, which must fit into one frame of a view.
const (
	SignInRulesMax     = 256
	SignInRuleBytesMax = 1024 // of the keys and values of one rule's claims and labels, and its issuer
	signInClaimsMax    = 8
)

// SetSignInRule creates a sign-in rule, or replaces the rule with this name. A command changes only one rule, so a rule's
// ModifiedRevision identifies that version of it for good. Sessions and proposals refer to rules by that revision.
type SetSignInRule struct {
	Name   string
	Claims []SetLabel // at least one; a person must have all of them
	Role   atollpb.Role
	// The labels of the namespaces in which the role holds. It must be empty for a viewer, operator or admin, and only then.
	NamespaceLabels []SetLabel
	// Only for a rule with the claim email. Added in version 2 of the command. If the rule exists with the same content and an
	// unspecified check, a required check leaves it as it is, so that repeating an old command locks nobody out.
	EmailCheck atollpb.EmailCheck
	// The URL of the only issuer whose tokens match, or empty for the nodes' oidc-issuer. Added in version 3 of the command.
	Issuer string
}

func (c *SetSignInRule) encodeOrDecode(f *fields) {
	pair := func(l *SetLabel) {
		f.str(&l.Key)
		f.str(&l.Value)
	}
	f.str(&c.Name)
	list(f, &c.Claims, pair)
	enum(f, &c.Role)
	list(f, &c.NamespaceLabels, pair)
	if f.version >= 2 {
		enum(f, &c.EmailCheck)
	}
	if f.version >= 3 {
		f.str(&c.Issuer)
	}
}

func (c *SetSignInRule) validate() *Error {
	if err := validateID("name", c.Name); err != nil {
		return err
	}
	if len(c.Claims) == 0 || len(c.Claims) > signInClaimsMax {
		return refuse(CodeInvalid, "claims", "the rule has %d claims: it needs 1 to %d, since a rule without a claim would match every account of the provider", len(c.Claims), signInClaimsMax)
	}
	size := 0
	for _, l := range slices.Concat(c.Claims, c.NamespaceLabels) {
		size += len(l.Key) + len(l.Value)
	}
	if size > SignInRuleBytesMax {
		return refuse(CodeInvalid, "claims", "the rule's claims and labels are %d bytes long: the maximum is %d bytes", size, SignInRuleBytesMax)
	}
	if err := validateText("issuer", c.Issuer, SignInRuleBytesMax-size); err != nil {
		return err
	}
	for _, claim := range c.Claims {
		if claim.Key == "" || claim.Value == "" {
			return refuse(CodeInvalid, "claims", "a claim needs a name and a value")
		}
		if err := cmp.Or(validateText("claims", claim.Key, SignInRuleBytesMax), validateText("claims", claim.Value, SignInRuleBytesMax)); err != nil {
			return err
		}
	}
	switch c.Role {
	case atollpb.Role_ROLE_VIEWER, atollpb.Role_ROLE_OPERATOR, atollpb.Role_ROLE_ADMIN:
		if len(c.NamespaceLabels) > 0 {
			return refuse(CodeInvalid, "namespace_labels", "the roles viewer, operator and admin hold in the whole cluster: leave out namespace_labels, or choose read-only, read-write or owner")
		}
	case atollpb.Role_ROLE_READ_ONLY, atollpb.Role_ROLE_READ_WRITE, atollpb.Role_ROLE_OWNER:
		if len(c.NamespaceLabels) == 0 {
			return refuse(CodeInvalid, "namespace_labels", "the roles read-only, read-write and owner hold in the namespaces that have certain labels: give namespace_labels")
		}
	default:
		return refuse(CodeInvalid, "role", "role %d is unknown", c.Role)
	}
	return nil
}

func (c *SetSignInRule) apply(t *txn) (Result, *Error) {
	if t.Cluster() == nil {
		return Result{}, notInitialised()
	}
	rule := &atollpb.SignInRule{Name: c.Name, Role: c.Role, Issuer: c.Issuer}
	if err := c.validate(); err != nil {
		return Result{}, err
	}
	if err := setLabels("rule", &rule.NamespaceLabels, c.NamespaceLabels); err != nil {
		err.Field = "namespace_labels"
		return Result{}, err
	}
	for _, claim := range c.Claims {
		i, twice := slices.BinarySearchFunc(rule.Claims, claim.Key, compareLabel)
		if twice {
			return Result{}, refuse(CodeInvalid, "claims", "the claim %q is given twice", claim.Key)
		}
		rule.Claims = slices.Insert(rule.Claims, i, &atollpb.Label{Key: claim.Key, Value: claim.Value})
	}

	cluster := clone(t.Cluster())
	i, found := slices.BinarySearchFunc(cluster.SignInRules, c.Name, compareRule)
	if !found {
		if len(cluster.SignInRules) >= SignInRulesMax {
			return Result{}, refuse(CodePrecondition, "", "the cluster has the maximum of %d sign-in rules: remove one first", SignInRulesMax)
		}
		cluster.SignInRules = slices.Insert(cluster.SignInRules, i, nil)
	}
	old := cluster.SignInRules[i]
	rule.ModifiedRevision = old.GetModifiedRevision()
	if c.EmailCheck != atollpb.EmailCheck_EMAIL_CHECK_REQUIRED || !proto.Equal(rule, old) {
		rule.EmailCheck = c.EmailCheck
	}
	if proto.Equal(rule, old) { // A new revision would end the rule's sessions.
		return t.result(), nil
	}
	rule.ModifiedRevision = t.index
	cluster.SignInRules[i] = rule
	t.auditChange(signInRuleRecord, c.Name, old, rule)
	t.putCluster(cluster)
	return t.result(), nil
}

// RemoveSignInRule removes a sign-in rule, and with it the access that the rule gives.
type RemoveSignInRule struct {
	Name string
}

func (c *RemoveSignInRule) encodeOrDecode(f *fields) { f.str(&c.Name) }

func (c *RemoveSignInRule) apply(t *txn) (Result, *Error) {
	i, found := slices.BinarySearchFunc(t.Cluster().GetSignInRules(), c.Name, compareRule)
	if !found {
		return Result{}, refuse(CodeNotFound, "name", "sign-in rule %.64q was not found", c.Name)
	}
	cluster := clone(t.Cluster())
	t.auditChange(signInRuleRecord, c.Name, cluster.SignInRules[i], nil)
	cluster.SignInRules = slices.Delete(cluster.SignInRules, i, i+1)
	t.putCluster(cluster)
	return t.result(), nil
}

// The bounds of ClusterInfo.VerifyingIssuers. There are several only after a change of the provider.
const (
	verifyingIssuersMax = 8
	issuerBytesMax      = 2048
)

// RecordVerifyingIssuer records that an identity provider has announced or sent the claim email_verified. It ends the sessions
// that a rule has admitted without that claim, because the provider wasn't known to have it.
type RecordVerifyingIssuer struct {
	Issuer string
}

func (c *RecordVerifyingIssuer) encodeOrDecode(f *fields) { f.str(&c.Issuer) }

func (c *RecordVerifyingIssuer) apply(t *txn) (Result, *Error) {
	if t.Cluster() == nil {
		return Result{}, notInitialised()
	}
	if err := validateText("issuer", c.Issuer, issuerBytesMax); err != nil {
		return Result{}, err
	}
	if slices.Contains(t.Cluster().VerifyingIssuers, c.Issuer) {
		return t.result(), nil
	}
	cluster := clone(t.Cluster())
	if len(cluster.VerifyingIssuers) == verifyingIssuersMax {
		cluster.VerifyingIssuers = cluster.VerifyingIssuers[1:]
	}
	cluster.VerifyingIssuers = append(cluster.VerifyingIssuers, c.Issuer)
	t.putCluster(cluster)
	for _, session := range slices.Collect(t.sessions()) {
		if session.UnverifiedEmail {
			t.removeSession(session)
		}
	}
	return t.result(), nil
}

// signInRuleRecord is the kind of record under which the audit log lists a rule's fields.
const signInRuleRecord = "sign_in_rule"

func compareRule(r *atollpb.SignInRule, name string) int { return strings.Compare(r.Name, name) }

// RuleCovers reports whether a sign-in rule gives its role in a namespace, which may be nil. A rule with a cluster role
// covers none. No rule covers the default namespace, whose tokens give access to the whole cluster.
func RuleCovers(rule *atollpb.SignInRule, n *atollpb.Namespace) bool {
	return len(rule.NamespaceLabels) > 0 && n.GetState() == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE && n.Name != DefaultNamespace &&
		hasAllLabels(n.Labels, rule.NamespaceLabels)
}
