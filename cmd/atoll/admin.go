package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// waitSlack is how much longer than its wait a change may take.
const waitSlack = 5 * time.Second

// adminCommand returns a command that calls the admin API.
func (p *program) adminCommand(use, short string, args cobra.PositionalArgs, keys []string,
	f func(context.Context, *adminCall, []string) error) *cobra.Command {
	key := ""
	c := p.callingCommand(use, short, args, keys, func(ctx context.Context, a *adminCall, args []string) error {
		limit := a.duration("timeout")
		if slices.Contains(keys, "wait") && a.duration("wait") > 0 { // the answer comes after the wait
			limit = max(limit, a.duration("wait")+waitSlack)
		}
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		a.key = cmp.Or(key, madeKey())
		return a.explain(f(ctx, a, args))
	})
	if slices.Contains(keys, "wait") {
		c.Flags().StringVar(&key, "idempotency-key", "", "16 to 128 characters: the command has one effect, and one answer, however often it is run with the same key (default: one is made)")
	}
	return c
}

// callingCommand is adminCommand for calls that may last: they end with the context alone.
func (p *program) callingCommand(use, short string, args cobra.PositionalArgs, keys []string,
	f func(context.Context, *adminCall, []string) error) *cobra.Command {
	c := p.command(use, short, args, p.adminKeys(keys...), func(ctx context.Context, c *config, args []string) error {
		// First, since a mistyped name may be why the rest goes wrong.
		for _, name := range c.unknown {
			fmt.Fprintf(p.stderr, "atoll: %s: there is no such variable, see CONFIG.md\n", name)
		}
		token, err := adminToken(c)
		if err != nil { // there is no token either where no server has ever run
			return cmp.Or(c.unreached(ctx, refused(ctx, c.adminHost())), err)
		}
		client, err := apiClient(c, token)
		if err != nil {
			return err
		}
		defer client.Close()
		return c.unreached(ctx, f(ctx, &adminCall{config: c, client: client, program: p}, args))
	})
	c.PreRunE = func(c *cobra.Command, args []string) error { return checkUTF8(c.Flags(), args) }
	return c
}

// apiClient returns a client of the admin API that the configuration names.
func apiClient(c *config, token string) (*adminapi.Client, error) {
	private, err := clientTLS(c)
	if err != nil {
		return nil, err
	}
	return adminapi.NewClient(c.text("admin-addr"), token, adminapi.WithTLS(private))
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

// adminToken finds the admin's token: --token, ATOLL_TOKEN or the file, or that of the data directory.
func adminToken(c *config) (string, error) {
	if t := c.text("token"); t != "" {
		return t, nil
	}
	path := filepath.Join(c.text("data-dir"), adminTokenFile)
	data, err := readText(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("no admin token: there is no %s; give --token, %s or --data-dir", path, envName("token"))
	}
	if err != nil {
		return "", fmt.Errorf("read the admin token: %w", err)
	}
	return strings.TrimSpace(string(data)), nil
}

// adminCall is one run of an operator's command.
type adminCall struct {
	*config
	*program
	client *adminapi.Client
	key    string // that the next change is sent with; empty: one is made
	sent   string // that the last one was sent with

	printing sync.Mutex // held where several changes are under way
}

func (a *adminCall) print(v any, t *table) error { return a.program.print(a.config, v, t) }

// newKey makes a change have one effect when the connection sends it again.
func newKey() adminapi.Option { return adminapi.WithIdempotencyKey(madeKey()) }

// madeKey returns a key that tells when it was made.
func madeKey() string { return fmt.Sprintf("cli-%d-%s", time.Now().Unix(), rand.Text()) }

// from is when durations of a change begin: at the time of its key, so that it is the same request when it is sent again.
func (a *adminCall) from() time.Time {
	var seconds int64
	if _, err := fmt.Sscanf(a.key, "cli-%d-", &seconds); err != nil {
		return time.Now()
	}
	return time.Unix(seconds, 0)
}

// hasCode reports whether err is a refusal of the admin API with this code.
func hasCode(err error, code string) bool {
	p, ok := errors.AsType[*adminapi.Problem](err)
	return ok && p.Code() == code
}

// explain says what to do about an error that a person may not know to mend.
func (a *adminCall) explain(err error) error {
	switch {
	case errors.Is(err, adminapi.ErrMaybe) && a.sent != "":
		return fmt.Errorf("%w; the same command with --idempotency-key %s has it made once, and shows what came of it", err, a.sent)
	case hasCode(err, adminapi.CodeUnauthorized) && a.text("token") == "":
		return fmt.Errorf("%w; it was read from %s: --token or %s gives another", err, filepath.Join(a.text("data-dir"), adminTokenFile), envName("token"))
	}
	return err
}

// options returns what every change is sent with that data nodes apply: a key, and the wait.
func (a *adminCall) options() []adminapi.Option {
	a.sent, a.key = cmp.Or(a.key, madeKey()), ""
	options := []adminapi.Option{adminapi.WithIdempotencyKey(a.sent)}
	if d := a.duration("wait"); d > 0 {
		options = append(options, adminapi.WaitApplied(d))
	}
	return options
}

// lateNodes are live, and have not applied a change in time.
func lateNodes(c adminapi.Change) []string {
	return slices.DeleteFunc(slices.Clone(c.LaggingNodes), func(id string) bool { return slices.Contains(c.UnreachableNodes, id) })
}

// warn says which nodes have not applied a change in time.
func (a *adminCall) warn(c adminapi.Change) {
	if late := lateNodes(c); len(late) > 0 {
		fmt.Fprintf(a.stderr, "atoll: not yet applied by %s: the change is committed, and they will follow\n", strings.Join(late, ", "))
	}
	if len(c.UnreachableNodes) > 0 {
		fmt.Fprintf(a.stderr, "atoll: the metadata service does not hear %s: until it does, they may act on the state before the change\n", strings.Join(c.UnreachableNodes, ", "))
	}
}
