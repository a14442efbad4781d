package ctl

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// benchTarget is a server that "atoll bench" measures.
type benchTarget struct {
	addr, token string
	tokens      []string    // One for each namespace; nil if all connections use token.
	tls         *tls.Config // nil without TLS.
}

// findServers sets f.servers, and reads the files that their flags name.
func (f *benchFlags) findServers(conf *config.Config) error {
	for _, s := range []struct {
		flag, addr, token, file string
		tls                     bool
	}{{"--a", f.a, f.tokenA, f.tokensA, f.tlsA}, {"--b", f.b, f.tokenB, f.tokensB, f.tlsB}} {
		if s.addr == "" {
			continue
		}
		server := benchTarget{addr: s.addr, token: s.token}
		var err error
		if s.tls {
			if server.tls, err = cli.ClientTLS(conf); err != nil {
				return err
			}
		}
		if s.file != "" {
			if s.token != "" {
				return fmt.Errorf("%s-token and %[1]s-tokens can't be combined", s.flag)
			}
			if server.tokens, err = readTokens(s.file, f.namespaces); err != nil {
				return fmt.Errorf("%s-tokens: %w", s.flag, err)
			}
		}
		f.servers = append(f.servers, server)
	}
	return nil
}

// readTokens returns the first n lines of a file that are not empty.
func readTokens(file string, n int) ([]string, error) {
	text, err := config.ReadText(file)
	if err != nil {
		return nil, err
	}
	tokens := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\r' || r == '\n' })
	if len(tokens) < n {
		return nil, fmt.Errorf("%s has %d tokens, but --namespaces is %d", file, len(tokens), n)
	}
	return tokens[:n], nil
}

// benchNamespaces are the temporary namespaces of --create-namespaces. Their names begin with a random prefix.
type benchNamespaces struct {
	admin   *adminapi.Client
	timeout time.Duration // Of one request.
	prefix  string
	count   int
	created []string // Includes a namespace whose creation has an unknown outcome.
}

func newBenchNamespaces(conf *config.Config, count int) (*benchNamespaces, error) {
	admin, _, err := cli.ConnectAdmin(conf)
	return &benchNamespaces{admin: admin, timeout: conf.Duration("timeout"), prefix: "bench-" + strings.ToLower(rand.Text()[:8]) + "-", count: count}, err
}

// create creates the namespaces and returns their tokens. A signal doesn't cancel a request, which could then be applied after delete.
func (n *benchNamespaces) create(ctx context.Context) (tokens []string, err error) {
	for len(tokens) < n.count && ctx.Err() == nil {
		in, options := adminapi.CreateNamespace{Name: fmt.Sprint(n.prefix, len(tokens)), Token: &adminapi.CreateToken{}}, []adminapi.Option{cli.WithNewKey()}
		if len(tokens) == n.count-1 { // Nodes apply changes in order.
			options = append(options, adminapi.WaitApplied(cli.TemporaryWait))
		}
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.timeout)
		out, err := n.admin.CreateNamespace(call, in, options...)
		cancel()
		if err == nil || errors.Is(err, adminapi.ErrMaybe) {
			n.created = append(n.created, in.Name)
		}
		if err != nil {
			return nil, fmt.Errorf("create the namespace %s: %w", in.Name, err)
		}
		tokens = append(tokens, out.Token.Secret)
	}
	return tokens, ctx.Err()
}

// delete deletes the namespaces without a grace period, even if ctx has ended, and closes the client.
func (n *benchNamespaces) delete(ctx context.Context, p *cli.Program) {
	defer n.admin.Close()
	for _, name := range n.created {
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.timeout)
		_, err := n.admin.DeleteNamespace(call, name, cli.WithNewKey(), adminapi.AtOnce())
		cancel()
		if err != nil && !cli.HasCode(err, adminapi.CodeNotFound) {
			fmt.Fprintf(p.Stderr, "atoll: namespaces whose names begin with %s are left: delete %s: %v\n", n.prefix, name, err)
			return
		}
	}
}
