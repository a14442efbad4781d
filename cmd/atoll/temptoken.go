package main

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
	labelCLI    = "atoll cli"
	labelExport = "atoll export"
	labelImport = "atoll import"

	temporaryLifeMax = 24 * time.Hour
	// temporaryWait bounds the wait for data nodes to learn of a token, and for its revocation.
	temporaryWait = 5 * time.Second
)

// isTemporary reports whether a command made a token for its own use. The label alone isn't enough, since anybody may choose it.
func isTemporary(t adminapi.Token) bool {
	const clockSkew = time.Hour
	return slices.Contains([]string{labelCLI, labelExport, labelImport}, t.Label) &&
		t.ExpiresAt != nil && t.ExpiresAt.Sub(t.CreatedAt) <= temporaryLifeMax+clockSkew
}

// temporaryToken is a token that a command has made for its own use.
type temporaryToken struct {
	adminapi.CreatedToken
	admin *adminapi.Client
}

func newTemporaryToken(ctx context.Context, admin *adminapi.Client, namespace, role, label string, life time.Duration) (*temporaryToken, error) {
	request := adminapi.CreateToken{Role: role, Label: label, ExpiresAt: new(time.Now().Add(life))}
	reply, err := admin.CreateToken(ctx, namespace, request, newKey(), adminapi.WaitApplied(temporaryWait))
	if err != nil {
		return nil, err
	}
	return &temporaryToken{reply.Token, admin}, nil
}

// revoke revokes the token, also after ctx has ended. It then removes the expired tokens that killed commands have left in the namespace.
func (t *temporaryToken) revoke(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), temporaryWait)
	defer cancel()
	if _, err := t.admin.RevokeToken(ctx, t.Namespace, t.ID); err != nil && !hasCode(err, adminapi.CodeNotFound) {
		return err
	}
	others, _ := t.admin.Tokens(ctx, t.Namespace) // expired tokens are harmless, and the next command tries again
	for _, other := range others {
		if isTemporary(other) && expired(other, time.Now()) {
			_, _ = t.admin.RevokeToken(ctx, t.Namespace, other.ID)
		}
	}
	return nil
}
