package workload

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// rotation is the state of the namespace whose only token is rotated again and again. That is the first namespace. If a recovery repeats
// a rotation's revocation and loses its new token, the tenant is locked out.
type rotation struct {
	current *token // It is nil before the first token, and after an abandoned change.
	secrets int    // The number of secrets that have been used.
}

// rotateToken creates a token instead if a recovery has left the current one in doubt.
func (o *Operator) rotateToken() error {
	n := o.namespaces[0]
	if n.unknown {
		return nil
	}
	old := o.rotation.current
	if old != nil && old.unknown {
		old = nil
	}
	o.rotation.current = nil
	o.rotation.secrets++
	next := &token{secret: fmt.Sprintf("the-rotated-secret-%d-of-%s", o.rotation.secrets, n.name), namespace: n}
	change, err := o.change("create "+next.secret, func(ctx context.Context, client *adminapi.Client, options ...adminapi.Option) (adminapi.Change, error) {
		var reply adminapi.CreatedTokenReply
		var err error
		if old == nil {
			reply, err = client.CreateToken(ctx, n.name, adminapi.CreateToken{Secret: next.secret}, options...)
		} else {
			reply, err = client.RotateToken(ctx, n.name, old.id, adminapi.RotateToken{Secret: next.secret}, options...)
		}
		next.id = reply.Token.ID
		return reply.Change, err
	})
	if old != nil {
		old.revoked = true
		old.unknown = errors.Is(err, errAbandoned)
		old.last = confirmationOf(change)
	}
	if err != nil {
		return err
	}
	next.last = confirmationOf(change)
	o.tokens = append(o.tokens, next)
	o.rotation.current = next
	return nil
}

// CheckRotatingTenant requires that the tenant isn't locked out. After a recovery, the advice of `atoll status` must have given it a token.
// Call it before the next Run then, because Run creates a token too.
func (o *Operator) CheckRotatingTenant(limit time.Duration) error {
	current := o.rotation.current
	if current == nil || current.namespace.unknown || current.lossReported {
		return nil
	}
	return o.Admin.Retry(limit, func(ctx context.Context, client *adminapi.Client) error {
		tokens, err := client.Tokens(ctx, current.namespace.name)
		if err == nil && len(tokens) == 0 {
			err = fmt.Errorf("%s is locked out: its token was rotated, and neither the old nor the new one exists", current.namespace.name)
		}
		return err
	})
}
