package ctl

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/prompt"
	"github.com/atolldb/atoll/internal/base/units"
)

// namespaceFlags are the flags that let "atoll cli" enter a namespace with an admin token.
type namespaceFlags struct {
	flags *pflag.FlagSet
	name  string
	write bool
	ttl   time.Duration
}

func (f *namespaceFlags) register(flags *pflag.FlagSet) {
	f.flags = flags
	flags.StringVar(&f.name, "namespace", "", "work in this namespace with a temporary read-only token; needs an admin's or operator's token, and is audited")
	flags.BoolVar(&f.write, "write", false, "with --namespace: allow writes")
	config.AddDuration(flags, &f.ttl, "ttl", time.Hour, "with --namespace: when the temporary token expires, 1m to 24h")
	config.SetBounds(flags, "ttl", "1m", units.FormatDuration(cli.TemporaryTTLMax))
}

// check rejects flags that would run commands in the default namespace by mistake, such as --namespace with an unset
// shell variable.
func (f *namespaceFlags) check() error {
	if f.name != "" {
		return nil
	}
	for _, name := range []string{"write", "ttl"} {
		if f.flags.Changed(name) {
			return fmt.Errorf("--%s needs --namespace", name)
		}
	}
	return nil
}

// inNamespace runs a session with a temporary token of the namespace, and revokes the token when the session ends or a signal arrives.
func inNamespace(ctx context.Context, p *cli.Program, c *config.Config, f *namespaceFlags, client *prompt.Client, session func(context.Context) error) error {
	admin, _, err := cli.ConnectAdmin(c)
	if err != nil {
		return err
	}
	defer admin.Close()
	ctx, stop := cli.UntilHangup(ctx, p.Machine)
	defer stop()
	role := "read-only"
	if f.write {
		role = "read-write"
	}
	call, cancel := context.WithTimeout(ctx, c.Duration("timeout")+cli.TemporaryWait)
	defer cancel()
	token, err := cli.NewTemporaryToken(call, admin, f.name, role, cli.LabelCLI, f.ttl)
	if err != nil {
		return cli.ExplainUnreachable(ctx, c, cli.ExplainEndedLogin(c, fmt.Errorf("create a temporary token in %s: %w", f.name, err)))
	}
	// The session may be blocked on stdin when a signal arrives, so the revocation doesn't wait for it.
	revoked := make(chan error, 1)
	context.AfterFunc(ctx, func() { revoked <- token.Revoke(ctx) })

	client.Token, client.Namespace = token.Secret, cli.Escape(token.Namespace)
	until := units.FormatTime(*cmp.Or(token.ExpiresAt, &time.Time{}))
	if p.Terminal() != nil && client.Pretty && f.flags.NArg() == 0 {
		fmt.Fprintf(p.Stderr, "Namespace %s, %s, until %s. This access is recorded in the audit log.\n", token.Namespace, role, until)
	}
	err = session(ctx)
	stop()
	if failure := <-revoked; failure != nil {
		fmt.Fprintf(p.Stderr, "atoll: the temporary token %s was not revoked, and expires at %s: %v\n", token.ID, until, failure)
	}
	return err
}
