package transfer

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// connectionRetryEvery is the pause between attempts to connect to a namespace that is at its connection limit.
const connectionRetryEvery = 200 * time.Millisecond

// dialReader opens a connection whose reads disturb the tenant as little as the token allows.
func (d *destination) dialReader(ctx context.Context) (*importer.Conn, error) {
	c, err := dialWhenAdmitted(ctx, d.dialAndLogIn)
	if err != nil {
		return nil, err
	}
	if err := c.StopTouching(ctx); err != nil {
		_ = c.Close()
		return nil, err
	}
	c.Observer = &d.watch
	return c, nil
}

// dialComparer is dialReader for the namespace of an import. The import's own token may write, and so can't be exempt.
func (d *destination) dialComparer(ctx context.Context) (*importer.Conn, error) {
	return d.comparer(ctx).dial(ctx)
}

func (d *destination) comparer(ctx context.Context) *destination {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.comparing != nil {
		return d.comparing
	}
	d.comparing = &destination{Config: d.Config, namespace: d.namespace, token: d.token, admin: d.admin, exporting: true, ofImport: true, id: d.id}
	if d.temporary != nil || d.hasAdmin {
		ctx, cancel := context.WithTimeout(ctx, accessWait)
		defer cancel()
		_ = d.comparing.createToken(ctx) // If this fails, the import's token serves.
	}
	return d.comparing
}

// dialWhenAdmitted repeats dial for up to importer.Patience while the namespace is at its connection limit.
func dialWhenAdmitted(ctx context.Context, dial func(context.Context) (*importer.Conn, error)) (*importer.Conn, error) {
	began := time.Now()
	for {
		c, err := dial(ctx)
		reply, _ := errors.AsType[importer.ReplyError](err)
		if !strings.HasPrefix(string(reply), "LIMIT connections") || time.Since(began) >= importer.Patience {
			return c, err
		}
		if !retry.Sleep(ctx, connectionRetryEvery) {
			return nil, context.Cause(ctx)
		}
	}
}

func isDefaultNamespace(name string) bool { return name == defaultNamespace || name == "default" }

// exemptTokenForDefault returns a token for reading the default namespace, or nil. An admin token would be accepted there, but
// isn't exempt. A failure is ignored, since a tenant's token needs no admin API.
func exemptTokenForDefault(ctx context.Context, admin *adminapi.Client, namespace, token, label string) *cli.TemporaryToken {
	if !isDefaultNamespace(namespace) || token == "" || cli.IsOnlyForAPI(token) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, accessWait)
	defer cancel()
	if n, err := admin.Namespace(ctx, defaultNamespace); err != nil || n.State == adminapi.StateSuspended { // A suspended namespace accepts only admins.
		return nil
	}
	made, _ := cli.NewReaderToken(ctx, admin, defaultNamespace, label)
	return made
}
