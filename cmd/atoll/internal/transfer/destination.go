package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/access/namepin"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// destination is a namespace that an import goes to, or that a live export reads.
type destination struct {
	*config.Config
	namespace string
	token     string
	admin     *adminapi.Client
	exporting bool                // The connections only read. See dialReader.
	ofImport  bool                // The connections read for the comparison of an import.
	mu        sync.Mutex          // The shards of a source connect concurrently.
	temporary *cli.TemporaryToken // Set if dial has created a token.
	// id is the namespace's id, or 0 before the first login. An import may run for days, so its namespace may be renamed,
	// and another one may take the name.
	id uint64

	dialed    bool         // A reader has begun its first connection.
	hasAdmin  bool         // admin has an admin's token, although token is the tenant's.
	comparing *destination // Made by dialComparer.
	watch     exportWatch
}

// connectAdmin is cli.ConnectAdmin for an import, which may run for longer than a sign-in lasts.
func connectAdmin(p *cli.Program, c *config.Config) (*adminapi.Client, string, error) {
	admin, token, err := cli.ConnectAdmin(c)
	if err == nil && cli.IsOnlyForAPI(token) {
		fmt.Fprintln(p.Stderr, "atoll: this import uses a sign-in, and may fail once that has expired: set --token for a long import")
	}
	return admin, token, err
}

// dialWithoutAuth connects to a data node without authenticating.
func (d *destination) dialWithoutAuth(ctx context.Context) (*importer.Conn, error) {
	raw, err := cli.DialTrusted(ctx, d.Config)
	if err != nil {
		return nil, err
	}
	c := importer.NewConn(raw)
	c.SetIdleTimeout(importer.Patience)
	return c, nil
}

// dial connects to a data node and authenticates in the namespace. An admin token is valid only in the default
// namespace, so for any other namespace dial creates a temporary token.
func (d *destination) dial(ctx context.Context) (*importer.Conn, error) {
	if d.exporting {
		return d.dialReader(ctx)
	}
	return d.dialAndLogIn(ctx)
}

func (d *destination) dialAndLogIn(ctx context.Context) (*importer.Conn, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.exporting && !d.dialed && d.temporary == nil {
		d.dialed = true
		d.adoptToken(exemptTokenForDefault(ctx, d.admin, d.namespace, d.token, d.tokenLabel()))
	}
	for made := false; ; made = true {
		if !cli.IsOnlyForAPI(d.token) {
			c, err := d.dialWithoutAuth(ctx)
			if err != nil {
				return nil, err
			}
			if err = d.login(ctx, c); err == nil {
				return c, nil
			}
			_ = c.Close()
			if reply, ok := errors.AsType[importer.ReplyError](err); !ok || made || !strings.HasPrefix(string(reply), "WRONGPASS") {
				return nil, err
			}
		}
		err := d.createToken(ctx)
		if problem, ok := errors.AsType[*adminapi.Problem](err); ok && problem.Status < 500 {
			return nil, fmt.Errorf("%w: the token doesn't belong to %s, and using it as an admin token to create a temporary token for that namespace failed: %w", importer.ErrEntry, d.namespace, err)
		} else if err != nil {
			return nil, fmt.Errorf("create a token for %s: %w", d.namespace, err)
		}
	}
}

// login authenticates a connection. The first login checks that the token belongs to the namespace of that name.
func (d *destination) login(ctx context.Context, c *importer.Conn) error {
	if d.id != 0 {
		_, err := c.Do(ctx, "AUTH", d.token)
		return err
	}
	if _, err := c.Do(ctx, "AUTH", d.namespace, d.token); err != nil {
		return err
	}
	info, err := scan.ReadInfo(ctx, c)
	if err == nil {
		d.id, err = strconv.ParseUint(info["namespace_id"], 10, 64)
	}
	if err != nil {
		return fmt.Errorf("read the id of the namespace %s: %w", d.namespace, err)
	}
	namepin.Set(ctx, d.namespace, d.id)
	return nil
}

func (d *destination) createToken(ctx context.Context) (err error) {
	if d.id != 0 {
		if _, err := d.lookUpNamespace(ctx); err != nil {
			return err
		}
	}
	var token *cli.TemporaryToken
	if d.exporting {
		token, err = cli.NewReaderToken(ctx, d.admin, d.namespace, d.tokenLabel())
	} else {
		token, err = cli.NewTemporaryToken(ctx, d.admin, d.namespace, "", d.tokenLabel(), cli.TemporaryTTLMax)
	}
	d.adoptToken(token)
	return err
}

func (d *destination) tokenLabel() string {
	if d.exporting && !d.ofImport {
		return cli.LabelExport
	}
	return cli.LabelImport
}

// adoptToken makes later connections use the token, unless it is nil.
func (d *destination) adoptToken(token *cli.TemporaryToken) {
	if token != nil {
		d.token = token.Secret
		d.temporary = token
	}
}

// lookUpNamespace finds the namespace of the first login in the admin API, and updates its name. It must not run concurrently with
// dial.
func (d *destination) lookUpNamespace(ctx context.Context) (adminapi.Namespace, error) {
	n, err := d.admin.Namespace(ctx, d.namespace)
	if n.ID == d.id || err != nil && !cli.HasCode(err, adminapi.CodeNotFound) {
		return n, err
	}
	all, err := d.admin.Namespaces(ctx)
	if err != nil {
		return n, err
	}
	i := slices.IndexFunc(all, func(n adminapi.Namespace) bool { return n.ID == d.id })
	if i < 0 {
		return n, fmt.Errorf("%w: it has been deleted", importer.ErrEntry)
	}
	d.namespace = all[i].Name
	namepin.Set(ctx, d.namespace, d.id)
	return all[i], nil
}

func (d *destination) close(ctx context.Context) {
	d.watch.stop()
	if d.comparing != nil {
		d.comparing.close(ctx)
	}
	if d.temporary != nil {
		_ = d.temporary.Revoke(ctx) // If this fails, the token expires.
	}
}
