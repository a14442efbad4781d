package raftfsm

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// NewToken describes a token to create. It carries only the hash: the secret never leaves the proposer.
type NewToken struct {
	ID        string
	Hash      []byte // HMAC-SHA-256 of the secret under the cluster's token key
	Role      atollpb.Role
	Label     string
	ExpiresMs int64 // Unix milliseconds; 0 is never
	// Only the commands that call encodeOrDecodeRules carry these two.
	Rules string // in Redis' ACL syntax; the proposer has parsed them
	User  string

	// These are set while a command is applied, and are never encoded.
	endsWith string // see atollpb.TokenOrigin
	fromHash bool   // see CreateToken
	exempt   bool   // see atollpb.Token
}

func (n *NewToken) encodeOrDecode(f *fields) {
	f.str(&n.ID)
	f.bytes(&n.Hash)
	enum(f, &n.Role)
	f.str(&n.Label)
	f.i64(&n.ExpiresMs)
}

// encodeOrDecodeRules handles the fields that format version 4 has added.
func (n *NewToken) encodeOrDecodeRules(f *fields) {
	f.str(&n.Rules)
	f.str(&n.User)
}

// formatForRoles returns the format version that the tokens' roles require.
func formatForRoles(tokens ...NewToken) uint64 {
	if slices.ContainsFunc(tokens, func(n NewToken) bool { return n.Role == atollpb.Role_ROLE_OWNER }) {
		return feature.OwnerRole.Format()
	}
	return 1
}

// Size limits of a token's fields, in bytes. The admin API may have lower ones.
const (
	tokenRulesBytesMax = 16 << 10
	tokenUserBytesMax  = 128
)

// validateRules doesn't parse the rules, because the outcome would then depend on the commands that a release knows.
func validateRules(role atollpb.Role, rules, user string) *Error {
	if rules != "" && role != atollpb.Role_ROLE_READ_ONLY && role != atollpb.Role_ROLE_READ_WRITE {
		return refuse(CodeInvalid, "rules", "rules are only for the roles read-only and read-write: they can't restrict what other roles do through the admin API")
	}
	if user != "" && (role == atollpb.Role_ROLE_VIEWER || role == atollpb.Role_ROLE_OPERATOR) {
		return refuse(CodeInvalid, "user", "a user name is for Redis clients, which can't use the roles viewer and operator")
	}
	return cmp.Or(validateText("rules", rules, tokenRulesBytesMax), validateText("user", user, tokenUserBytesMax))
}

// createToken adds a token to an active namespace. It refuses a secret that is in use or that another namespace used
// before, because former holders of the secret would gain access. An expired token with the same secret in the same
// namespace is replaced.
func (t *txn) createToken(namespace *atollpb.Namespace, n NewToken) *Error {
	if err := validateID("token_id", n.ID); err != nil {
		return err
	}
	if len(n.Hash) != HashBytes {
		return refuse(CodeInvalid, "token_hash", "token_hash is %d bytes long: it must be %d bytes", len(n.Hash), HashBytes)
	}
	if err := validateText("label", n.Label, LabelBytesMax); err != nil {
		return err
	}
	switch n.Role {
	case atollpb.Role_ROLE_READ_ONLY, atollpb.Role_ROLE_READ_WRITE:
	case atollpb.Role_ROLE_ADMIN, atollpb.Role_ROLE_VIEWER, atollpb.Role_ROLE_OPERATOR:
		if namespace.Id != t.Cluster().DefaultNamespaceId {
			return refuse(CodeInvalid, "role", "roles admin, operator and viewer are for tokens of the default namespace only")
		}
	case atollpb.Role_ROLE_OWNER:
		if !feature.OwnerRole.EnabledAt(t.Format()) {
			return unknownRole(n.Role)
		}
		if namespace.Id == t.Cluster().DefaultNamespaceId {
			return refuse(CodeInvalid, "role", "the default namespace can't have an owner, because its tokens manage the cluster")
		}
	default:
		return unknownRole(n.Role)
	}
	if err := validateRules(n.Role, n.Rules, n.User); err != nil {
		return err
	}
	if n.exempt && n.Role != atollpb.Role_ROLE_READ_ONLY {
		return refuse(CodeInvalid, "exempt", "only a token with the role read-only can be exempt, because writes always count towards the namespace's limits")
	}
	if n.ExpiresMs != 0 && n.ExpiresMs <= t.timeMs {
		return refuse(CodeInvalid, "expires_at", "expires_at is not in the future")
	}
	old := t.TokenByHash(n.Hash)
	if old != nil && old.ExpiresMs != 0 && old.ExpiresMs <= t.timeMs && (old.NamespaceId == namespace.Id || !feature.RevokedTokens.EnabledAt(t.Format())) {
		t.removeToken(old)
		old = nil
	}
	origin := t.originOfNewToken(n)
	if t.Token(n.ID) != nil || old != nil || slices.Contains(t.delta.RemovedTokens, n.ID) || !t.reclaimRevokedHash(n.Hash, namespace) {
		return refuse(CodeTokenExists, "secret", "the token already exists")
	}
	t.putToken(&atollpb.Token{
		Id: n.ID, NamespaceId: namespace.Id, Hash: n.Hash, Role: n.Role, Label: n.Label,
		ExpiresMs: n.ExpiresMs, CreatedMs: t.timeMs, Rules: n.Rules, User: n.User, Origin: origin, Exempt: n.exempt,
	})
	return nil
}

func unknownRole(r atollpb.Role) *Error {
	return refuse(CodeInvalid, "role", "role %d is unknown: use read-only, read-write, viewer, operator or admin", r)
}

// removeTokens revokes all tokens of a namespace that is deleted.
func (t *txn) removeTokens(namespaceID uint64) {
	for _, token := range slices.Collect(t.Tokens(namespaceID)) {
		t.removeTokenWithCause(token, true)
	}
}

// CreateToken adds a token to a namespace.
type CreateToken struct {
	NamespaceID uint64
	Token       NewToken
	// Restore is set when the proposer recreates tokens from an exported list. A token whose secret was revoked is then
	// refused. Added in version 3 of the command.
	Restore bool
	// Temporary makes the token end with the token or the sign-in that authorizes the command. Added in version 5 of the
	// command, as is the next field.
	Temporary bool
	FromHash  bool // The caller has given the hash, so somebody else may have the secret.
	// Exempt frees the token's reads from the namespace's limits. The proposer must check that the caller may grant that. Added
	// in version 6 of the command.
	Exempt bool
	first  bool // The command was decoded from its version 1, which has no role numbered above admin.
}

func (c *CreateToken) encodeOrDecode(f *fields) {
	f.u64(&c.NamespaceID)
	c.Token.encodeOrDecode(f)
	if f.version >= 3 {
		f.boolean(&c.Restore)
	}
	if f.version >= 4 {
		c.Token.encodeOrDecodeRules(f)
	}
	if f.version >= 5 {
		f.boolean(&c.Temporary)
		f.boolean(&c.FromHash)
	}
	if f.version >= 6 {
		f.boolean(&c.Exempt)
	}
	if f.reading { // encoding must not write to c, which other goroutines may be reading
		c.first = f.version < 2
	}
}

func (c *CreateToken) requiredFormat(reader) uint64 { return formatForRoles(c.Token) }

func (c *CreateToken) apply(t *txn) (Result, *Error) {
	namespace, err := t.activeNamespace(c.NamespaceID, 0)
	if err != nil {
		return Result{}, err
	}
	if c.first && c.Token.Role > atollpb.Role_ROLE_ADMIN {
		return Result{}, unknownRole(c.Token.Role)
	}
	if c.Restore {
		if err := t.checkTokenRestorable(c.Token); err != nil {
			return Result{}, err
		}
	}
	token := c.Token
	token.fromHash = c.FromHash
	token.exempt = c.Exempt
	if c.Temporary {
		token.endsWith = t.authorizedBy
		token.ExpiresMs = t.limitExpiry(token.ExpiresMs, token.endsWith)
	}
	if err := t.createToken(namespace, token); err != nil {
		return Result{}, err
	}
	return Result{Revision: t.index, NamespaceID: c.NamespaceID, TokenIDs: []string{c.Token.ID}}, nil
}

// TokenRef identifies a token, and optionally requires it to be in a given namespace and at a given revision.
type TokenRef struct {
	ID               string
	NamespaceID      uint64 // 0: any
	ExpectedRevision uint64 // 0 skips the check
}

func (r *TokenRef) encodeOrDecode(f *fields) {
	f.str(&r.ID)
	f.u64(&r.NamespaceID)
	f.u64(&r.ExpectedRevision)
}

func (r *TokenRef) find(t *txn) (*atollpb.Token, *Error) {
	token := t.Token(r.ID)
	if token == nil || r.NamespaceID != 0 && token.NamespaceId != r.NamespaceID {
		return nil, refuse(CodeNotFound, "token", "token %q was not found", r.ID)
	}
	if r.ExpectedRevision != 0 && token.ModifiedRevision != r.ExpectedRevision {
		return nil, refuse(CodeConflict, fieldRevision, "token %q was changed by another request at revision %d: read it again, and retry", r.ID, token.ModifiedRevision)
	}
	return token, nil
}

// RevokeToken removes a token. The last admin token can't be revoked, because it is needed to create another.
type RevokeToken struct {
	TokenRef // Version 1 of the command encodes only the token's id.
}

func (c *RevokeToken) encodeOrDecode(f *fields) {
	if f.version < 2 {
		f.str(&c.ID)
		return
	}
	c.TokenRef.encodeOrDecode(f)
}

func (c *RevokeToken) apply(t *txn) (Result, *Error) {
	token, err := c.find(t)
	if err != nil {
		return Result{}, err
	}
	if err := t.checkNotLastAdmin(token); err != nil {
		return Result{}, err
	}
	t.removeToken(token)
	return Result{Revision: t.index, NamespaceID: token.NamespaceId}, nil
}

// checkNotLastAdmin returns an error if token is an admin token and no other admin token without expiry exists.
func (t *txn) checkNotLastAdmin(token *atollpb.Token) *Error {
	if token.Role == atollpb.Role_ROLE_ADMIN && !t.hasOtherAdmin(token) {
		return refuse(CodePrecondition, "token", "token %q is the last admin token that doesn't expire: create another first", token.Id)
	}
	return nil
}

// hasOtherAdmin reports whether there is another admin token that never expires.
func (t *txn) hasOtherAdmin(token *atollpb.Token) bool {
	for other := range t.Tokens(token.NamespaceId) {
		if other.Id != token.Id && other.Role == atollpb.Role_ROLE_ADMIN && other.ExpiresMs == 0 {
			return true
		}
	}
	return false
}

// ReplaceTokens replaces all tokens of a namespace with one token, as NAMESPACE SET does. If the namespace already has
// a token with the same secret and attributes, that token and its sessions are preserved. A secret that belongs to
// another namespace is refused.
type ReplaceTokens struct {
	NamespaceID uint64
	Token       NewToken
}

func (c *ReplaceTokens) encodeOrDecode(f *fields) {
	f.u64(&c.NamespaceID)
	c.Token.encodeOrDecode(f)
}

func (c *ReplaceTokens) apply(t *txn) (Result, *Error) {
	namespace, err := t.activeNamespace(c.NamespaceID, 0)
	if err != nil {
		return Result{}, err
	}
	if namespace.Id == t.Cluster().DefaultNamespaceId {
		return Result{}, refuse(CodeForbidden, "", "the default namespace's tokens can't be replaced")
	}
	result := Result{NamespaceID: namespace.Id}
	kept := t.TokenByHash(c.Token.Hash)
	if kept != nil && kept.NamespaceId == namespace.Id && t.tokenMatches(kept, c.Token) {
		result.TokenIDs = []string{kept.Id}
	} else {
		kept = nil
	}
	for _, token := range slices.Collect(t.Tokens(namespace.Id)) {
		if kept == nil || token.Id != kept.Id {
			t.removeToken(token)
		}
	}
	if kept == nil {
		if err := t.createToken(namespace, c.Token); err != nil {
			return Result{}, err
		}
		result.TokenIDs = []string{c.Token.ID}
	}
	result.Revision = t.result().Revision
	return result, nil
}

// tokenMatches reports whether an existing token has the attributes of n. An expired token never matches,
// because creating it would be refused.
func (t *txn) tokenMatches(token *atollpb.Token, n NewToken) bool {
	expired := token.ExpiresMs != 0 && token.ExpiresMs <= t.timeMs
	return !expired && token.ExpiresMs == n.ExpiresMs && token.Role == n.Role && token.Label == n.Label && token.Rules == n.Rules && token.User == n.User
}
