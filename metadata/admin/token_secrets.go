package admin

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"strings"
	"unicode"

	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// pendingToken is a token that is ready to be proposed. secret returns its secret for a given token id; a retry passes
// the id that the original request created. The zero value means no token.
type pendingToken struct {
	raftfsm.NewToken
	secret func(id string) string
}

// asSlice returns the token as a slice for a command, or nil for the zero pendingToken.
func (m pendingToken) asSlice() []raftfsm.NewToken {
	if m.ID == "" {
		return nil
	}
	return []raftfsm.NewToken{m.NewToken}
}

// newToken builds a token from a request. With an Idempotency-Key, a generated secret is derived from that key, so that
// a retry on any metadata node returns the same secret. Neither the key nor the secret is stored in the Raft log or the
// state.
func (a *api) newToken(ctx context.Context, in *adminapi.CreateToken, p ChangeParams) (pendingToken, *raftfsm.Error) {
	role, refusal := roleOf(in.Role)
	if refusal != nil {
		return pendingToken{}, refusal
	}
	c := callerOf(ctx)
	tokenKey, chosen := c.state.Cluster().TokenKey, in.Secret
	t := raftfsm.NewToken{ID: in.ID, Role: role, Label: in.Label, User: in.User}
	if t.Rules, refusal = checkRules(in.Rules, in.User, c.state.Format()); refusal != nil {
		return pendingToken{}, refusal
	}
	if in.ID == "" {
		t.ID = adminapi.TokenIDPrefix + strings.ToLower(rand.Text())
	} else if !isTokenID(in.ID) {
		return pendingToken{}, invalid("id", "id %q does not have the form of a token id", in.ID)
	}
	if in.ExpiresAt != nil {
		if t.ExpiresMs, refusal = expiryMs(*in.ExpiresAt); refusal != nil {
			return pendingToken{}, refusal
		}
	}
	if in.Hash != "" {
		t.Hash, refusal = parseHash(tokenKey, in)
		return pendingToken{t, func(string) string { return "" }}, refusal
	}
	if chosen != "" {
		bytesMin := a.SecretBytesMin
		if in.AllowShort {
			if c.role != atollpb.Role_ROLE_ADMIN {
				return pendingToken{}, &raftfsm.Error{Code: raftfsm.CodeForbidden, Field: "allow_short", Message: "allow_short requires a token with the role admin"}
			}
			bytesMin = 1
		}
		if refusal := checkSecret(chosen, bytesMin); refusal != nil {
			return pendingToken{}, refusal
		}
	} else if p.IdempotencyKey == "" {
		chosen = consensus.NewSecret()
	}
	secret := func(id string) string {
		return cmp.Or(chosen, consensus.DeriveSecret(tokenKey, c.uniqueID(), p.IdempotencyKey, id))
	}
	t.Hash = consensus.HashSecret(tokenKey, secret(t.ID))
	return pendingToken{t, secret}, nil
}

// checkRules validates a token's rules and user name, either of which may be empty. It returns the rules on one line.
func checkRules(rules, user string, format uint64) (string, *raftfsm.Error) {
	rules = strings.Join(strings.Fields(rules), " ")
	if _, err := acl.Parse(rules); err != nil {
		return "", invalid("rules", "rules: %v", err)
	}
	if rule := acl.FirstAbsent(rules); rule != "" && !feature.AbsentCommandRules.EnabledAt(format) {
		return "", &raftfsm.Error{Code: raftfsm.CodeUpgradePending, Field: "rules", Message: "rules: earlier releases don't know the rule " + rule + ": leave it out until the cluster's upgrade is finished"}
	}
	if err := acl.CheckUser(user); err != nil {
		return "", invalid("user", "user: %v", err)
	}
	return rules, nil
}

// isTokenID reports whether id has the form of a token id that this API or the NAMESPACE command generates. Other forms
// are refused, because the audit log could confuse them with node ids.
func isTokenID(id string) bool {
	digits, made := strings.CutPrefix(id, adminapi.TokenIDPrefix)
	length, letters := 32, "0123456789abcdef"
	if made {
		length, letters = 26, "abcdefghijklmnopqrstuvwxyz234567"
	}
	return len(digits) == length && strings.Trim(digits, letters) == ""
}

// hashText formats a token's hash for export. It is prefixed with the fingerprint of the cluster's token key, because
// the hash is valid only under that key.
func hashText(tokenKey, hash []byte) string {
	return consensus.TokenKeyID(tokenKey) + ":" + base64.RawURLEncoding.EncodeToString(hash)
}

// parseHash parses the output of hashText. It fails if the hash was made under another token key.
func parseHash(tokenKey []byte, in *adminapi.CreateToken) ([]byte, *raftfsm.Error) {
	key, text, _ := strings.Cut(in.Hash, ":")
	hash, err := base64.RawURLEncoding.Strict().DecodeString(text)
	switch {
	case in.Secret != "":
		return nil, invalid("hash", "hash and secret can't both be given")
	case in.ID == "":
		return nil, invalid("id", "id is missing: a hash must be given together with its token's id")
	case err != nil || len(hash) != raftfsm.HashBytes:
		return nil, invalid("hash", "hash is malformed: copy it from the list of tokens")
	case key != consensus.TokenKeyID(tokenKey):
		return nil, invalid("hash", "hash was computed with token key %s, but this cluster uses token key %s: a hash from another cluster can't be imported, so give the token's secret instead", key, consensus.TokenKeyID(tokenKey))
	}
	return hash, nil
}

// checkSecret validates a token secret that the caller has chosen. bytesMin is the minimum length in bytes.
func checkSecret(secret string, bytesMin int) *raftfsm.Error {
	switch {
	case len(secret) < bytesMin || len(secret) > adminapi.SecretBytesMax:
		return invalid("secret", "secret is %d bytes long: it must be %d to %d bytes", len(secret), bytesMin, adminapi.SecretBytesMax)
	case strings.ContainsRune(secret, unicode.ReplacementChar):
		return invalid("secret", "secret contains U+FFFD, which stands for bytes that were not UTF-8")
	case strings.ContainsFunc(secret, func(r rune) bool { return unicode.IsControl(r) || unicode.IsSpace(r) }):
		return invalid("secret", "secret contains a space or a control character")
	}
	return nil
}

// createdToken describes the token that a command created, or returns nil if the token has been revoked since. A
// retried request gets the token that the original request created. The secret is then included only if the retry
// produced the same secret.
func createdToken(s *raftfsm.State, n *atollpb.Namespace, result raftfsm.Result, made pendingToken) *adminapi.CreatedToken {
	t := s.Token(result.TokenIDs[0])
	if t == nil {
		return nil
	}
	out := &adminapi.CreatedToken{Token: tokenJSON(t, n.Name)}
	if secret := made.secret(t.Id); bytes.Equal(t.Hash, consensus.HashSecret(s.Cluster().TokenKey, secret)) {
		out.Secret = secret
	}
	return out
}
