// Package ctl implements the operator's commands, most of which call the admin API. Files are named after their
// commands: atoll ns apply is in ns_apply*.go.
package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/help"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// waitSlack is added to --wait to get the timeout of a request.
const waitSlack = 5 * time.Second

// adminCommand builds a CLI command that calls the admin API. --timeout limits the command's total run time.
func adminCommand(p *cli.Program, use, short string, args cobra.PositionalArgs, keys []string,
	f func(context.Context, *adminCall, []string) error) *cobra.Command {
	key := ""
	c := untimedAdminCommand(p, use, short, args, keys, func(ctx context.Context, a *adminCall, args []string) error {
		limit := a.Duration("timeout")
		if slices.Contains(keys, "wait") && a.Duration("wait") > 0 { // The server replies only after the wait.
			limit = max(limit, a.Duration("wait")+waitSlack)
		}
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		a.nextKey = cmp.Or(key, cli.NewIdempotencyKey())
		return a.addAdvice(f(ctx, a, args))
	})
	if slices.Contains(keys, "wait") {
		c.Flags().StringVar(&key, "idempotency-key", "", "key of 16 to 128 characters; repeating the command with the same key applies the change once and returns the same result (default: generated)")
		help.SetTopic(c.Flags(), "idempotency-key", config.TopicConnection)
	}
	return c
}

// untimedAdminCommand is adminCommand without the overall timeout, for commands that poll, stream or prompt.
func untimedAdminCommand(p *cli.Program, use, short string, args cobra.PositionalArgs, keys []string,
	f func(context.Context, *adminCall, []string) error) *cobra.Command {
	var command *cobra.Command
	command = p.Command(use, short, args, config.AdminKeys(keys...), func(ctx context.Context, c *config.Config, args []string) error {
		// Warn first, since a mistyped variable may be the cause of a later error.
		for _, name := range c.UnknownVars {
			fmt.Fprintf(p.Stderr, "atoll: %s: this environment variable is not a known setting, see docs/reference/configuration.md\n", name)
		}
		token, err := cli.BearerToken(c)
		if err != nil { // The token file is also missing if no server has ever run, which is the more useful error.
			return cmp.Or(cli.ExplainUnreachable(ctx, c, cli.ConnectionRefused(ctx, c.Machine, c.AdminHost())), err)
		}
		client, err := cli.NewAdminClient(c, token)
		if err != nil {
			return err
		}
		defer client.Close()
		call := &adminCall{Config: c, client: client, Program: p}
		err = f(ctx, call, args)
		// With the key, a repetition has no second effect. A command without that flag, such as ns apply, is idempotent by itself.
		_ = command.Flags().Set("idempotency-key", call.sentKey)
		p.Changes.RepeatWith(cli.CommandLine(command, args)...)
		return cli.ExplainUnreachable(ctx, c, cli.ExplainEndedLogin(c, err))
	})
	command.PreRunE = func(c *cobra.Command, args []string) error { return checkUTF8(c.Flags(), args) }
	return command
}

// checkUTF8 rejects arguments and flags that are not valid UTF-8, since the JSON encoder would silently alter them.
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

// argOr returns a command's optional argument, or fallback if it was omitted.
func argOr(args []string, fallback string) string {
	if len(args) == 0 {
		return fallback
	}
	return args[0]
}

// adminCall is the state of one run of a command that calls the admin API.
type adminCall struct {
	*config.Config
	*cli.Program
	client  *adminapi.Client
	nextKey string // Idempotency key for the next change. If it is empty, one is generated.
	sentKey string // Idempotency key of the last change.

	printing sync.Mutex // Serializes the output of concurrent requests.
}

func (a *adminCall) print(v any, t *cli.Table) error { return a.Program.Print(a.Config, v, t) }

// printTables prints tables with an empty line between them. The caller handles JSON and YAML output.
func (a *adminCall) printTables(tables ...*cli.Table) error {
	for i, t := range tables {
		if i > 0 {
			fmt.Fprintln(a.Stdout)
		}
		if err := a.print(nil, t); err != nil {
			return err
		}
	}
	return nil
}

// idempotencyKeyTime returns the creation time that is embedded in the idempotency key, or else the current time. Relative times
// such as --ttl count from the returned time, so that a retry with the same key sends an identical request.
func (a *adminCall) idempotencyKeyTime() time.Time {
	var seconds int64
	if _, err := fmt.Sscanf(a.nextKey, "cli-%d-", &seconds); err != nil {
		return time.Now()
	}
	return time.Unix(seconds, 0)
}

// addAdvice adds advice to the errors whose remedy is not obvious.
func (a *adminCall) addAdvice(err error) error {
	switch {
	case errors.Is(err, adminapi.ErrMaybe) && a.sentKey != "":
		return fmt.Errorf("%w; repeat the command with --idempotency-key %s to apply the change exactly once and see its result", err, a.sentKey)
	case regionalCause(err) != "":
		return fmt.Errorf("%w; if the other region is lost, see atoll region promote --dry-run", err)
	case cli.HasCode(err, adminapi.CodeUnauthorized) && a.Text("token") == "" && !cli.HasLogin(a.Config):
		return fmt.Errorf("%w; the token was read from %s: use --token or %s to give another", err, cli.AdminTokenPath(a.Config), config.EnvName("token"))
	}
	return err
}

// requestOptions returns the request options for a metadata change: an idempotency key and, with --wait, how long to wait for
// the data nodes to apply the change.
func (a *adminCall) requestOptions() []adminapi.Option {
	a.sentKey, a.nextKey = cmp.Or(a.nextKey, cli.NewIdempotencyKey()), ""
	options := []adminapi.Option{adminapi.WithIdempotencyKey(a.sentKey)}
	if d := a.Duration("wait"); d > 0 {
		options = append(options, adminapi.WaitApplied(d))
	}
	return options
}

// laggingLiveNodes returns the reachable nodes that did not apply a change before --wait ran out.
func laggingLiveNodes(c adminapi.Change) []string {
	return slices.DeleteFunc(slices.Clone(c.LaggingNodes), func(id string) bool { return slices.Contains(c.UnreachableNodes, id) })
}

// warnLagging warns about the nodes that did not apply a change before --wait ran out, and notes it for the exit code.
func (a *adminCall) warnLagging(c adminapi.Change) {
	a.Changes.Note(c)
	if late := laggingLiveNodes(c); len(late) > 0 {
		fmt.Fprintf(a.Stderr, "atoll: not yet applied by %s: the change is committed, and they will catch up\n", strings.Join(late, ", "))
	}
	if len(c.UnreachableNodes) > 0 {
		fmt.Fprintf(a.Stderr, "atoll: the metadata service can't reach %s: those nodes may keep using the old state until they reconnect and receive the change\n", strings.Join(c.UnreachableNodes, ", "))
	}
}

// callWithTimeout applies --timeout to a single call of a command that makes many.
func callWithTimeout[T any](ctx context.Context, a *adminCall, call func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, a.Duration("timeout"))
	defer cancel()
	return call(ctx)
}

// withTimeout returns the context for one request of "atoll ns apply". That command has no overall timeout, since it
// may wait at a prompt and may send many requests.
func (a *adminCall) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, max(a.Duration("timeout"), a.Duration("wait")+waitSlack))
}
