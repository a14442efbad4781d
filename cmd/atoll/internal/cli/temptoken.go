package cli

import (
	"context"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/access/clitoken"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// An admin token is valid only in the default namespace. A CLI command that works in another namespace creates a
// temporary token there, with one of these labels, and revokes the token on exit. The audit log therefore shows who had
// access, with which role, and for how long. The secret exists only in the command's memory, so if the command is
// killed, nobody can use the leftover token before it expires.
const (
	LabelCLI    = clitoken.LabelCLI
	LabelExport = clitoken.LabelExport
	LabelImport = clitoken.LabelImport

	TemporaryTTLMax = clitoken.TemporaryLifeMax
	// TemporaryWait bounds the wait for data nodes to learn of a token, and for its revocation.
	TemporaryWait = 5 * time.Second
)

// IsTemporary reports whether t is a short-lived token that a CLI command created for its own use.
func IsTemporary(t adminapi.Token) bool {
	return clitoken.IsTemporary(t.Label, t.CreatedAt, t.ExpiresAt)
}

// TemporaryToken is a short-lived token that a CLI command creates to work in a namespace.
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

// NewReaderToken is NewTemporaryToken for a command that only reads. The token is exempt from the namespace's limits if possible.
func NewReaderToken(ctx context.Context, admin *adminapi.Client, namespace, label string) (*TemporaryToken, error) {
	request := adminapi.CreateToken{Role: "read-only", Label: label, ExpiresAt: new(time.Now().Add(TemporaryTTLMax))}
	token, err := CreateExemptIfAllowed(ctx, admin, namespace, request)
	if err != nil {
		return nil, err
	}
	return &TemporaryToken{token, admin}, nil
}

// CreateExemptIfAllowed creates a read-only token, and waits for the data nodes to apply it. The token is exempt from the namespace's
// limits, unless the caller may not grant that, or the cluster doesn't support it yet.
func CreateExemptIfAllowed(ctx context.Context, admin *adminapi.Client, namespace string, request adminapi.CreateToken) (adminapi.CreatedToken, error) {
	request.Exempt = true
	reply, err := admin.CreateToken(ctx, namespace, request, WithNewKey(), adminapi.WaitApplied(TemporaryWait))
	// An earlier release calls the unknown field invalid.
	if HasCode(err, adminapi.CodeForbidden) || HasCode(err, adminapi.CodeUpgradePending) || HasCode(err, adminapi.CodeInvalid) {
		request.Exempt = false
		reply, err = admin.CreateToken(ctx, namespace, request, WithNewKey(), adminapi.WaitApplied(TemporaryWait))
	}
	return reply.Token, err
}

// Revoke revokes the token, even if ctx has ended. It then removes the namespace's expired temporary tokens, which
// killed CLI commands have left behind.
func (t *TemporaryToken) Revoke(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), TemporaryWait)
	defer cancel()
	namespace := t.Namespace
	_, err := t.admin.RevokeToken(ctx, namespace, t.ID)
	if t.Temporary && HasCode(err, adminapi.CodeUnauthorized) {
		return nil // The token has ended with the access that made it.
	}
	if HasCode(err, adminapi.CodeNotFound) {
		// A command may run for hours, and its namespace may have been renamed meanwhile.
		var all []adminapi.Token
		all, err = t.admin.AllTokens(ctx)
		if i := slices.IndexFunc(all, func(other adminapi.Token) bool { return other.ID == t.ID }); i >= 0 {
			namespace = all[i].Namespace
			_, err = t.admin.RevokeToken(ctx, namespace, t.ID)
		}
	}
	if err != nil && !HasCode(err, adminapi.CodeNotFound) {
		return err
	}
	// An error is ignored: expired tokens are harmless, and the next CLI command cleans up again.
	others, _ := t.admin.Tokens(ctx, namespace)
	for _, other := range others {
		if IsTemporary(other) && Expired(other, time.Now()) {
			_, _ = t.admin.RevokeToken(ctx, namespace, other.ID)
		}
	}
	return nil
}

// Expired reports whether a token has expired at the given time.
func Expired(t adminapi.Token, now time.Time) bool {
	return t.ExpiresAt != nil && !t.ExpiresAt.After(now)
}
