package cli

import (
	"context"
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// An admin's token is valid in the default namespace only. A command that works in another namespace creates a temporary token there
// and revokes it when it ends, so the audit records who had access, with which role, from when to when. The secret exists only in the
// command's memory: if the command is killed, nobody can use the token that is left, and it expires.
const (
	LabelCLI    = "atoll cli"
	LabelExport = "atoll export"
	LabelImport = "atoll import"

	TemporaryTTLMax = 24 * time.Hour
	// TemporaryWait bounds the wait for data nodes to learn of a token, and for its revocation.
	TemporaryWait = 5 * time.Second
)

// IsTemporary reports whether a command made a token for its own use. The label alone isn't enough, since anybody may choose it.
func IsTemporary(t adminapi.Token) bool {
	const clockSkew = time.Hour
	return slices.Contains([]string{LabelCLI, LabelExport, LabelImport}, t.Label) &&
		t.ExpiresAt != nil && t.ExpiresAt.Sub(t.CreatedAt) <= TemporaryTTLMax+clockSkew
}

// TemporaryToken is a token that a command has made for its own use.
type TemporaryToken struct {
	adminapi.CreatedToken
	admin *adminapi.Client
}

// NewTemporaryToken creates a token in a namespace, and waits for the data nodes to apply it.
func NewTemporaryToken(ctx context.Context, admin *adminapi.Client, namespace, role, label string, life time.Duration) (*TemporaryToken, error) {
	request := adminapi.CreateToken{Role: role, Label: label, ExpiresAt: new(time.Now().Add(life))}
	reply, err := admin.CreateToken(ctx, namespace, request, WithNewKey(), adminapi.WaitApplied(TemporaryWait))
	if err != nil {
		return nil, err
	}
	return &TemporaryToken{reply.Token, admin}, nil
}

// Revoke revokes the token, also after ctx has ended. It then removes the expired tokens that killed commands have left in the namespace.
func (t *TemporaryToken) Revoke(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), TemporaryWait)
	defer cancel()
	if _, err := t.admin.RevokeToken(ctx, t.Namespace, t.ID); err != nil && !HasCode(err, adminapi.CodeNotFound) {
		return err
	}
	others, _ := t.admin.Tokens(ctx, t.Namespace) // expired tokens are harmless, and the next command tries again
	for _, other := range others {
		if IsTemporary(other) && Expired(other, time.Now()) {
			_, _ = t.admin.RevokeToken(ctx, t.Namespace, other.ID)
		}
	}
	return nil
}

// Expired reports whether a token has expired at the given time.
func Expired(t adminapi.Token, now time.Time) bool {
	return t.ExpiresAt != nil && !t.ExpiresAt.After(now)
}
