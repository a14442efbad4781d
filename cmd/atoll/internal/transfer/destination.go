package transfer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// destination is a namespace that an import goes to.
type destination struct {
	*config.Config
	namespace string
	token     string
	admin     *adminapi.Client
	mu        sync.Mutex          // The shards of a source connect concurrently.
	temporary *cli.TemporaryToken // Set if dial has created a token.
	// tokenChecked is set once token is known to belong to the namespace. From then on the token identifies the
	// namespace, which may be renamed during the import.
	tokenChecked bool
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
		if d.tokenChecked {
			_, err = c.Do(ctx, "AUTH", d.token)
		} else {
			_, err = c.Do(ctx, "AUTH", d.namespace, d.token)
		}
		if err == nil {
			d.tokenChecked = true
			return c, nil
		}
		_ = c.Close()
		if reply, ok := errors.AsType[importer.ReplyError](err); !ok || made || !strings.HasPrefix(string(reply), "WRONGPASS") {
			return nil, err
		}
		err = d.createToken(ctx)
		if problem, ok := errors.AsType[*adminapi.Problem](err); ok && problem.Status < 500 {
			return nil, fmt.Errorf("%w: the token doesn't belong to %s, and can't create a temporary token there: %w", importer.ErrEntry, d.namespace, err)
		} else if err != nil {
			return nil, fmt.Errorf("create a token for %s: %w", d.namespace, err)
		}
	}
}

func (d *destination) createToken(ctx context.Context) error {
	if err := d.followRename(ctx); err != nil {
		return err
	}
	token, err := cli.NewTemporaryToken(ctx, d.admin, d.namespace, "", cli.LabelImport, cli.TemporaryTTLMax)
	if err == nil {
		d.token, d.temporary = token.Secret, token
	}
	return err
}

// followRename updates the namespace's name, before it is used in the admin API. It must not run concurrently with dial.
func (d *destination) followRename(ctx context.Context) error {
	if d.temporary == nil {
		return nil
	}
	name, err := d.temporary.CurrentNamespace(ctx)
	if err != nil {
		return fmt.Errorf("find the namespace %s: %w", d.namespace, err)
	}
	d.namespace = name
	return nil
}

func (d *destination) close(ctx context.Context) {
	if d.temporary != nil {
		_ = d.temporary.Revoke(ctx) // If this fails, the token expires.
	}
}
