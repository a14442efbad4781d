package tenant

import (
	"bytes"

	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Grant is a session's authorization: a namespace, a role, and the token that the session authenticated with. A grant
// is only valid for the view that it came from. View.RenewGrant checks it against a newer view. The zero Grant allows
// nothing.
type Grant struct {
	NamespaceID uint64
	// TokenID is the token's public id. It is empty for a session that uses the default namespace without a token.
	TokenID string
	// User is the token's user name, or "" if it has none.
	User string
	Role atollpb.Role
	// Exempt means that the session reads for an operator. Its commands spend none of the namespace's limits, and count neither in
	// its usage nor as accesses to keys. Such a session can't write.
	Exempt bool
	// Rules narrow the role. They are nil if the token has none.
	Rules *acl.Rules
	// ExpiresMS is the token's expiry in Unix milliseconds, or 0 if it never expires.
	ExpiresMS int64
	// hash detects that the token's secret was replaced under the same ID.
	hash [hashBytes]byte
}

// hashBytes is the length of a token's hash, an HMAC-SHA-256.
const hashBytes = 32

// Valid reports whether g is not the zero Grant. It doesn't check g against a view.
func (g *Grant) Valid() bool { return g.NamespaceID != 0 }

// IsAnonymous reports whether g belongs to an unauthenticated session in the default namespace.
func (g *Grant) IsAnonymous() bool { return g.NamespaceID != 0 && g.TokenID == "" }

// Expired reports whether the token has expired at nowMS, in Unix milliseconds.
func (g *Grant) Expired(nowMS int64) bool { return g.ExpiresMS != 0 && nowMS >= g.ExpiresMS }

// IsAdmin reports whether g has the admin role.
func (g *Grant) IsAdmin() bool { return g.Role == atollpb.Role_ROLE_ADMIN }

// HasRoleAtLeast reports whether g's role allows everything that the other's role allows.
func (g *Grant) HasRoleAtLeast(other *Grant) bool {
	return (g.IsAdmin() || !other.IsAdmin()) && (g.MayWrite() || !other.MayWrite())
}

// MayWrite reports whether the role may write data.
func (g *Grant) MayWrite() bool {
	return g.Role == atollpb.Role_ROLE_READ_WRITE || g.Role == atollpb.Role_ROLE_OWNER || g.Role == atollpb.Role_ROLE_ADMIN
}

// MayOpenSession reports whether the role may open a RESP session. The viewer and operator roles are only for the admin API.
func (g *Grant) MayOpenSession() bool {
	return g.Role != atollpb.Role_ROLE_VIEWER && g.Role != atollpb.Role_ROLE_OPERATOR
}

// SecretHash returns the hash of the token's secret, which identifies the grant to another node together with TokenID.
func (g *Grant) SecretHash() []byte { return g.hash[:] }

// GrantForSecretHash returns the grant of a session that another node has authenticated. ok is false if the token is no longer
// valid at nowMS, or has another secret than the one with the given hash.
func (v *View) GrantForSecretHash(tokenID string, hash []byte, nowMS int64) (g Grant, ok bool) {
	g, ok = v.TokenGrant(tokenID, nowMS)
	return g, ok && bytes.Equal(g.hash[:], hash)
}
