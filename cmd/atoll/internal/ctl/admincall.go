// Package ctl implements the operator's commands, most of which call the admin API. Files are named after their
// commands: atoll ns apply is in ns_apply*.go.
package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// waitSlack is how much longer than its wait a change may take.
const waitSlack = 5 * time.Second

// adminCommand returns a command that calls the admin API.
func adminCommand(p *cli.Program, use, short string, args cobra.PositionalArgs, keys []string,
	f func(context.Context, *adminCall, []string) error) *cobra.Command {
	key := ""
	c := untimedAdminCommand(p, use, short, args, keys, func(ctx context.Context, a *adminCall, args []string) error {
		limit := a.Duration("timeout")
		if slices.Contains(keys, "wait") && a.Duration("wait") > 0 { // the answer comes after the wait
			limit = max(limit, a.Duration("wait")+waitSlack)
		}
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		a.nextKey = cmp.Or(key, cli.NewIdempotencyKey())
		return a.explain(f(ctx, a, args))
	})
	if slices.Contains(keys, "wait") {
		c.Flags().StringVar(&key, "idempotency-key", "", "key of 16 to 128 characters; repeating the command with the same key applies the change once and returns the same result (default: generated)")
	}
	return c
}

// untimedAdminCommand is adminCommand for calls that may last: they end with the context alone.
func untimedAdminCommand(p *cli.Program, use, short string, args cobra.PositionalArgs, keys []string,
	f func(context.Context, *adminCall, []string) error) *cobra.Command {
	c := p.Command(use, short, args, config.AdminKeys(keys...), func(ctx context.Context, c *config.Config, args []string) error {
		// First, since a mistyped name may be why the rest goes wrong.
		for _, name := range c.UnknownVars {
			fmt.Fprintf(p.Stderr, "atoll: %s: there is no such variable, see CONFIG.md\n", name)
		}
		token, err := cli.AdminToken(c)
		if err != nil { // there is no token either where no server has ever run
			return cmp.Or(cli.ExplainUnreachable(ctx, c, cli.ConnectionRefused(ctx, c.AdminHost())), err)
		}
		client, err := cli.NewAdminClient(c, token)
		if err != nil {
			return err
		}
		defer client.Close()
		return cli.ExplainUnreachable(ctx, c, f(ctx, &adminCall{Config: c, client: client, Program: p}, args))
	})
	c.PreRunE = func(c *cobra.Command, args []string) error { return checkUTF8(c.Flags(), args) }
	return c
}

// checkUTF8 refuses arguments that JSON can't carry: its encoder would send something else in silence.
func checkUTF8(flags *pflag.FlagSet, args []string) (err error) {
	for i, arg := range args {
		if !utf8.ValidString(arg) {
			err = fmt.Errorf("argument %d (%q) is not valid UTF-8", i+1, arg)
		}
	}
	flags.Visit(func(f *pflag.Flag) {
		if !utf8.ValidString(f.Value.String()) {
			err = fmt.Errorf("--%s is not valid UTF-8", f.Name)
		}
	})
	return err
}

// adminCall is one run of an operator's command.
type adminCall struct {
	*config.Config
	*cli.Program
	client  *adminapi.Client
	nextKey string // that the next change is sent with; empty: one is made
	sentKey string // that the last one was sent with

	printing sync.Mutex // held where several changes are under way
}

func (a *adminCall) print(v any, t *cli.Table) error { return a.Program.Print(a.Config, v, t) }

// keyTime is when durations of a change begin: at the time of its key, so that it is the same request when it is sent again.
func (a *adminCall) keyTime() time.Time {
	var seconds int64
	if _, err := fmt.Sscanf(a.nextKey, "cli-%d-", &seconds); err != nil {
		return time.Now()
	}
	return time.Unix(seconds, 0)
}

// explain says what to do about an error that a person may not know to mend.
func (a *adminCall) explain(err error) error {
	switch {
	case errors.Is(err, adminapi.ErrMaybe) && a.sentKey != "":
		return fmt.Errorf("%w; repeat the command with --idempotency-key %s to apply the change exactly once and see its result", err, a.sentKey)
	case cli.HasCode(err, adminapi.CodeUnauthorized) && a.Text("token") == "":
		return fmt.Errorf("%w; the token was read from %s: use --token or %s to give another", err, filepath.Join(a.Text("data-dir"), datadir.AdminTokenFile), config.EnvName("token"))
	}
	return err
}

// options returns what every change is sent with that data nodes apply: a key, and the wait.
func (a *adminCall) options() []adminapi.Option {
	a.sentKey, a.nextKey = cmp.Or(a.nextKey, cli.NewIdempotencyKey()), ""
	options := []adminapi.Option{adminapi.WithIdempotencyKey(a.sentKey)}
	if d := a.Duration("wait"); d > 0 {
		options = append(options, adminapi.WaitApplied(d))
	}
	return options
}

// laggingLiveNodes are live, and have not applied a change in time.
func laggingLiveNodes(c adminapi.Change) []string {
	return slices.DeleteFunc(slices.Clone(c.LaggingNodes), func(id string) bool { return slices.Contains(c.UnreachableNodes, id) })
}

// warnLagging says which nodes have not applied a change in time.
func (a *adminCall) warnLagging(c adminapi.Change) {
	if late := laggingLiveNodes(c); len(late) > 0 {
		fmt.Fprintf(a.Stderr, "atoll: not yet applied by %s: the change is committed, and they will catch up\n", strings.Join(late, ", "))
	}
	if len(c.UnreachableNodes) > 0 {
		fmt.Fprintf(a.Stderr, "atoll: the metadata service can't reach %s: until it can, they may act on the state before the change\n", strings.Join(c.UnreachableNodes, ", "))
	}
}

// callWithTimeout makes one of many calls within the time that a command's call may take.
func callWithTimeout[T any](ctx context.Context, a *adminCall, call func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, a.Duration("timeout"))
	defer cancel()
	return call(ctx)
}

// withTimeout limits the time of one call: a person reads the difference as long as they like, and steps may be many.
func (a *adminCall) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, max(a.Duration("timeout"), a.Duration("wait")+waitSlack))
}
