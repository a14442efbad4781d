package transfer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// destination is a namespace that an import goes to.
type destination struct {
	*config.Config
	namespace   string
	token       string
	admin       *adminapi.Client
	mu          sync.Mutex // The shards of a source connect concurrently.
	tempTokenID string     // The id of the temporary token, if dial has created one.
}

// connect connects to a data node without authenticating.
func (d *destination) connect(ctx context.Context) (*importer.Conn, error) {
	raw, err := cli.DialTrusted(ctx, d.Config)
	if err != nil {
		return nil, err
	}
	c := importer.NewConn(raw)
	c.LimitSilence(importer.Patience)
	return c, nil
}

// dial connects to a data node and authenticates in the namespace. An admin token is valid only in the default
// namespace, so for any other namespace dial creates a temporary token.
func (d *destination) dial(ctx context.Context) (*importer.Conn, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for made := false; ; made = true {
		c, err := d.connect(ctx)
		if err != nil {
			return nil, err
		}
		_, err = c.Do(ctx, "AUTH", d.namespace, d.token)
		if err == nil {
			return c, nil
		}
		_ = c.Close()
		if reply, ok := errors.AsType[importer.ReplyError](err); !ok || made || !strings.HasPrefix(string(reply), "WRONGPASS") {
			return nil, err
		}
		ends := time.Now().Add(cli.TemporaryTTLMax)
		reply, err := d.admin.CreateToken(ctx, d.namespace, adminapi.CreateToken{Label: cli.LabelImport, ExpiresAt: &ends}, cli.WithNewKey(), adminapi.WaitApplied(cli.TemporaryWait))
		if problem, ok := errors.AsType[*adminapi.Problem](err); ok && problem.Status < 500 {
			return nil, fmt.Errorf("%w: the token doesn't belong to %s, and can't create a temporary token there: %w", importer.ErrEntry, d.namespace, err)
		} else if err != nil {
			return nil, fmt.Errorf("create a token for %s: %w", d.namespace, err)
		}
		d.token, d.tempTokenID = reply.Token.Secret, reply.Token.ID
	}
}

func (d *destination) close(ctx context.Context) {
	if d.tempTokenID != "" {
		ctx, done := context.WithTimeout(context.WithoutCancel(ctx), cli.TemporaryWait)
		defer done()
		_, _ = d.admin.RevokeToken(ctx, d.namespace, d.tempTokenID) // If this fails, the token expires.
	}
}
