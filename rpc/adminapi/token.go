package adminapi

import (
	"context"
	"net/http"
	"time"
)

// TokenIDPrefix begins the id of a token that was created through this API. Other tokens have ids without a prefix.
const TokenIDPrefix = "tok_"

// Token is a credential of a namespace, without its secret.
type Token struct {
	ID               string     `json:"id" doc:"the token's id, which is not secret" example:"tok_2f6n4c5dbu7t3qkzq6m3h4a5wi"`
	Namespace        string     `json:"namespace" example:"acme"`
	NamespaceID      uint64     `json:"namespace_id,omitempty" doc:"the id of the namespace, which a rename does not change"`
	Role             string     `json:"role" enum:"read-only,read-write,owner,viewer,operator,admin"`
	Rules            string     `json:"rules,omitempty" doc:"rules in Redis' ACL syntax that narrow the role" example:"-@dangerous ~cache:*"`
	User             string     `json:"user,omitempty" doc:"the name for AUTH name secret" example:"web"`
	Label            string     `json:"label,omitempty" example:"dashboards"`
	CreatedAt        time.Time  `json:"created_at"`
	ExpiresAt        *time.Time `json:"expires_at,omitempty" doc:"when the token expires; absent if it never does"`
	ReplacedBy       string     `json:"replaced_by,omitempty" doc:"id of the token that replaced this one in a rotation; this token expires at expires_at"`
	ModifiedRevision uint64     `json:"modified_revision" doc:"revision of the last change; enclosed in quotes, it is the ETag"`
	LastUsedAt       *time.Time `json:"last_used_at,omitempty" doc:"the latest use seen by the live data nodes or the responding metadata node since they started; absent if there was none; included only when tokens are listed or shown"`
	Connections      uint64     `json:"connections,omitempty" doc:"number of connections currently authenticated with the token, on all live nodes; included only when tokens are listed or shown"`
	Hash             string     `json:"hash,omitempty" doc:"hash with which the token can be recreated in a cluster that has the same token_key; included only for admins, when the tokens of all namespaces are listed"`

	Person    string `json:"person,omitempty" doc:"the person who created the token, directly or through other tokens; included only when tokens are listed or shown, and not for tenants" example:"ada@example.com"`
	Exempt    bool   `json:"exempt,omitempty" doc:"the token's reads spend none of the namespace's limits, and count neither in its usage nor as accesses to keys"`
	Temporary bool   `json:"temporary,omitempty" doc:"the command line created the token for its own use, and it ends with the token, session or sign-in rule that was used for that"`
}

// TokenList is one page of the tokens of a namespace by id.
type TokenList struct {
	Revision uint64  `json:"revision"`
	Tokens   []Token `json:"tokens"`
	Next     string  `json:"next,omitempty" doc:"pass this as the after parameter to get the next page; empty on the last page"`
}

// CreateToken asks for a new token.
type CreateToken struct {
	ID        string     `json:"id,omitempty" doc:"id of a token from another cluster, or of a former token of this one; generated if absent; not allowed for a token that is created with a namespace" example:"tok_2f6n4c5dbu7t3qkzq6m3h4a5wi"`
	Hash      string     `json:"hash,omitempty" doc:"instead of a secret, the hash of a listed token, which is recreated unless it was revoked; requires id"`
	Secret    string     `json:"secret,omitempty" doc:"from the server's secret-bytes-min (16 by default) to 512 bytes; generated if absent"`
	Role      string     `json:"role,omitempty" minLength:"1" doc:"read-write (default), read-only or owner; on the default namespace, instead of owner: viewer, operator or admin, which are roles of this API" example:"read-only"`
	Rules     string     `json:"rules,omitempty" doc:"rules in Redis' ACL syntax that narrow the role read-write or read-only" example:"-@dangerous ~cache:*"`
	User      string     `json:"user,omitempty" doc:"the name for AUTH name secret; several tokens may have the same" example:"web"`
	Label     string     `json:"label,omitempty" doc:"at most 128 bytes" example:"dashboards"`
	ExpiresAt *time.Time `json:"expires_at,omitempty" doc:"when the token expires, before the year 10000 (UTC); if absent, it never expires"`
	// AllowShort is for migrating a short secret that clients already use with another server.
	AllowShort bool `json:"allow_short,omitempty" doc:"allow a secret shorter than secret-bytes-min; for admins only"`
	// Exempt is for an operator's tool that reads a whole namespace.
	Exempt bool `json:"exempt,omitempty" doc:"the token's reads spend none of the namespace's limits, and count neither in its usage nor as accesses to keys; requires the role read-only and cluster format version 6; for admins and operators only; not allowed for a token that is created with a namespace"`
}

// CreatedToken is a new token with its secret.
type CreatedToken struct {
	Token
	Secret string `json:"secret,omitempty" doc:"returned only here, and in the response to a retry with the same Idempotency-Key; absent in a retry whose secret can't be regenerated"`
}

// CreatedTokenReply is the response to CreateToken and RotateToken.
type CreatedTokenReply struct {
	Change
	Token CreatedToken `json:"token"`
}

// RotateToken is a request to replace a token with a new one that has the same role, expiry, rules, user name and exemption.
type RotateToken struct {
	OverlapMs int64  `json:"overlap_ms,omitempty" minimum:"0" maximum:"7776000000" doc:"milliseconds for which the old token stays valid, at most 90 days; 0 ends it immediately" example:"3600000"`
	Secret    string `json:"secret,omitempty" doc:"the new secret, with the same rules as when a token is created"`
	Label     string `json:"label,omitempty" doc:"at most 128 bytes; the default is the old token's label" example:"dashboards"`
}

// UpdateToken is a request to change a token. Absent fields stay unchanged.
type UpdateToken struct {
	Label     *string `json:"label,omitempty" doc:"at most 128 bytes" example:"dashboards"`
	ExpiresAt string  `json:"expires_at,omitempty" minLength:"1" doc:"a time (RFC 3339) before the year 10000 (UTC), or never" example:"2030-01-01T00:00:00Z"`
	Rules     *string `json:"rules,omitempty" doc:"replaces all rules, also for open sessions; empty removes them" example:"-@dangerous ~cache:*"`
	User      *string `json:"user,omitempty" doc:"the name for AUTH name secret; empty removes it" example:"web"`
}

// UpdatedToken is the response to UpdateToken.
type UpdatedToken struct {
	Change
	Token Token `json:"token"`
}

// RevokeSecret is a request to revoke a token whose id may be unknown.
type RevokeSecret struct {
	Token string `json:"token" minLength:"1" doc:"the token's secret, or its id"`
}

// RevokedToken is the response to RevokeSecret.
type RevokedToken struct {
	Change
	ID string `json:"id,omitempty" doc:"id of the revoked token; absent in a retry that comes more than 10,000 changes later" example:"tok_2f6n4c5dbu7t3qkzq6m3h4a5wi"`
}

// RevokeTokenBySecret revokes the token of a namespace that has the given secret or id. Unlike RevokeToken, it keeps that text
// out of the URL.
func (c *Client) RevokeTokenBySecret(ctx context.Context, name string, in RevokeSecret, opts ...Option) (RevokedToken, error) {
	return call[RevokedToken](ctx, c, http.MethodPost, namespace(name).withSuffix("/tokens/revoke"), in, opts...)
}
