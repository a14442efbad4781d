package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// secret is the token of a namespace that was created during the faults.
type secret struct {
	namespace, id, text string
	revoked             bool
}

// changeSecrets creates namespaces with tokens, and revokes every second token, until the context ends. A change in progress is completed
// even after that.
func (c *cluster) changeSecrets(ctx context.Context, round int) (made []*secret) {
	for i := 0; ctx.Err() == nil; i++ {
		s := &secret{namespace: fmt.Sprintf("made-%d-%d", round, i)}
		c.change("make "+s.namespace, func(ctx context.Context, a *adminapi.Client, o adminapi.Option) error {
			out, err := a.CreateNamespace(ctx, adminapi.CreateNamespace{Name: s.namespace, Token: &adminapi.CreateToken{}}, o)
			if err == nil {
				s.id, s.text = out.Token.ID, out.Token.Secret
			}
			return err
		})
		if i%2 == 0 {
			c.change("revoke a token of "+s.namespace, func(ctx context.Context, a *adminapi.Client, o adminapi.Option) error {
				_, err := a.RevokeToken(ctx, s.namespace, s.id, o)
				return err
			})
			s.revoked = true
		}
		made = append(made, s)
		retry.Sleep(ctx, time.Second)
	}
	return made
}

// change retries a metadata change with an idempotency key until it succeeds.
func (c *cluster) change(what string, f func(context.Context, *adminapi.Client, adminapi.Option) error) {
	if err := c.within(*longest+readyWait, func(ctx context.Context) error {
		return c.admin(ctx, func(ctx context.Context, a *adminapi.Client) error {
			return f(ctx, a, adminapi.WithIdempotencyKey("idempotent: "+what))
		})
	}); err != nil {
		c.t.Errorf("%s: %v", what, err)
	}
}

// checkSecrets checks the tokens that each data node accepts, and the namespaces that it lists, against the acknowledged changes. Then it
// deletes the namespaces.
func (c *cluster) checkSecrets(round int, made []*secret) {
	var names []string
	c.change(fmt.Sprint("list the namespaces of round ", round), func(ctx context.Context, a *adminapi.Client, _ adminapi.Option) error {
		list, err := a.Namespaces(ctx)
		names = nil
		for _, n := range list {
			names = append(names, n.Name)
		}
		return err
	})
	for _, s := range made {
		if !slices.Contains(names, s.namespace) {
			c.t.Errorf("round %d: %s was made, and isn't listed", round, s.namespace)
		}
	}
	for _, m := range c.machines {
		if err := c.within(readyWait, func(ctx context.Context) error { return c.checkSecretsOn(ctx, m.number, names, made) }); err != nil {
			c.t.Errorf("round %d, machine %d: %v", round, m.number, err)
		}
	}
	for _, s := range made {
		c.change("delete "+s.namespace, func(ctx context.Context, a *adminapi.Client, o adminapi.Option) error {
			_, err := a.DeleteNamespace(ctx, s.namespace, o)
			return err
		})
	}
}

func (c *cluster) checkSecretsOn(ctx context.Context, machine int, names []string, made []*secret) error {
	admin := c.redis(machine, c.token)
	defer admin.Close()
	list, err := admin.Do(ctx, "NAMESPACE", "GET", "*").StringSlice()
	if err != nil {
		return err
	}
	for _, name := range names {
		if !slices.Contains(list, name) {
			return fmt.Errorf("namespace %s is missing", name)
		}
	}
	for _, s := range made {
		r := c.redis(machine, s.text)
		err := r.Ping(ctx).Err()
		if err := r.Close(); err != nil {
			return err
		}
		reply, refused := errors.AsType[redis.Error](err)
		refused = refused && strings.HasPrefix(reply.Error(), "WRONGPASS")
		if s.revoked != refused {
			return fmt.Errorf("%s, whose token is revoked: %v, answers %w", s.namespace, s.revoked, err)
		}
	}
	return nil
}
