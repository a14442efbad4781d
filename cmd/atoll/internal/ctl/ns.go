package ctl

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/help"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// NamespaceCommand builds the "atoll ns" command.
func NamespaceCommand(p *cli.Program) *cobra.Command {
	return cli.Group("ns", "Manage namespaces: each tenant has one, with its own keys", slices.Concat(
		help.Under("Create and change", nsCreate(p), nsList(p), nsShow(p), nsUpdate(p), nsApply(p), nsRename(p), nsClone(p), nsHotKeys(p), nsLargestKeys(p)),
		help.Under("Restrict and delete", nsSuspend(p), nsResume(p), nsReadOnly(p), nsDelete(p), nsPurge(p)),
		help.Under("Recover", nsRestore(p), nsRestores(p), nsUndelete(p), nsUnflush(p), nsEndImport(p)),
		help.Under("Move between groups", nsMove(p), nsReshard(p), nsMoves(p), nsAssign(p)),
	)...)
}

func namespaceTable(list ...adminapi.Namespace) *cli.Table {
	t := &cli.Table{Header: []string{"NAME", "ID", "STATE", "DURABILITY", "CREATED"}}
	for _, n := range list {
		t.Add(n.Name, n.ID, stateText(n), n.Durability, n.CreatedAt)
	}
	return t
}

// stateText is the state of a namespace as tables show it.
func stateText(n adminapi.Namespace) string {
	if n.Importing && n.State == adminapi.StateActive {
		return adminapi.StateImporting
	}
	return n.State
}

// tokenFlags are the flags that describe a new token.
type tokenFlags struct {
	secret, role, label string
	rules, user         string
	ttl                 time.Duration
}

func (f *tokenFlags) register(flags *pflag.FlagSet, labelFlag string) {
	flags.StringVar(&f.secret, "secret", "", "the token's secret, 16 to 512 bytes; - reads one line from stdin (default: generated)")
	flags.StringVar(&f.role, "role", "read-write", "the token's role: read-only, read-write or owner; on the default namespace viewer, operator or admin instead of owner")
	flags.StringVar(&f.rules, "rules", "", "rules in Redis' ACL syntax that narrow the role, such as '-@dangerous ~cache:*'")
	flags.StringVar(&f.user, "user", "", "user name for AUTH name secret")
	flags.StringVar(&f.label, labelFlag, "", "description of the token, at most 128 bytes")
	config.AddDuration(flags, &f.ttl, "ttl", 0, "lifetime of the token, such as 90d (default, or 0: it never expires)")
}

// tokenRequest builds the token request from the flags.
func (f *tokenFlags) tokenRequest(a *adminCall) (adminapi.CreateToken, error) {
	t := adminapi.CreateToken{Secret: f.secret, Role: f.role, Label: f.label, Rules: f.rules, User: f.user}
	if t.Secret == "-" {
		line, err := readSecret("stdin", a.Stdin)
		if err != nil {
			return t, fmt.Errorf("--secret: %w", err)
		}
		t.Secret = line
	}
	if err := checkRules(t.Rules, t.User); err != nil {
		return t, err
	}
	if f.ttl < 0 {
		return t, errors.New("--ttl: expected a positive duration")
	}
	if f.ttl > 0 {
		t.ExpiresAt = new(a.idempotencyKeyTime().Add(f.ttl).UTC())
	}
	return t, nil
}

// firstTokenFlags are the flags that describe a new namespace's first token.
type firstTokenFlags struct {
	tokenFlags
	none  bool
	flags *pflag.FlagSet
}

// register defines the flags. --label sets the namespace's labels, so the token uses --token-label.
func (f *firstTokenFlags) register(flags *pflag.FlagSet, noneHelp string) {
	f.flags = flags
	f.tokenFlags.register(flags, "token-label")
	flags.BoolVar(&f.none, "no-token", false, noneHelp)
}

// firstSetFlag returns the name of the first token flag that the user has set, or "" if there is none.
func (f *firstTokenFlags) firstSetFlag() string {
	for _, name := range []string{"secret", "role", "rules", "user", "token-label", "ttl"} {
		if f.flags.Changed(name) {
			return name
		}
	}
	return ""
}

// request returns the request for the token, or nil with --no-token.
func (f *firstTokenFlags) request(a *adminCall) (*adminapi.CreateToken, error) {
	if given := f.firstSetFlag(); f.none && given != "" {
		return nil, fmt.Errorf("--no-token and --%s can't be combined", given)
	}
	if f.none {
		return nil, nil
	}
	token, err := f.tokenRequest(a)
	return &token, err
}

// readSecret reads a one-line secret. Secrets are passed this way because other users can see a process's arguments.
func readSecret(source string, r io.Reader) (string, error) {
	line, err := bufio.NewReader(io.LimitReader(config.DecodeText(r), 2*adminapi.SecretBytesMax)).ReadString('\n')
	if err != nil && err != io.EOF {
		return "", fmt.Errorf("read %s: %w", source, err)
	}
	line = strings.TrimRight(line, "\r\n")
	switch {
	case line == "":
		return "", fmt.Errorf("%s is empty: expected a secret on its first line", source)
	case !utf8.ValidString(line), strings.Contains(line, "\x00"): // NUL bytes suggest UTF-16 without a byte-order mark.
		return "", fmt.Errorf("%s doesn't begin with a line of valid UTF-8", source)
	}
	return line, nil
}

func nsCreate(p *cli.Program) *cobra.Command {
	var token firstTokenFlags
	var settings settingFlags[adminapi.CreateNamespace]
	c := adminCommand(p, "create NAME", "Create a namespace with a first token", cobra.ExactArgs(1), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			in, err := settings.buildRequest()
			if err != nil {
				return err
			}
			in.Name = args[0]
			if in.Token, err = token.request(a); err != nil {
				return err
			}
			out, err := a.client.CreateNamespace(ctx, in, a.requestOptions()...)
			if err != nil {
				return err
			}
			return a.printCreatedNamespace(out)
		})
	c.Long = c.Short + ".\n\nNAME is 1 to 255 bytes of UTF-8 without spaces, '/', or control and format characters. It can't be '*', 'default',\n'.' or '..', or start with '__'."
	token.register(c.Flags(), "don't create a token")
	settings = addCreateFlags(c.Flags())
	return c
}

// printCreatedNamespace prints a created or undeleted namespace with its first token.
func (a *adminCall) printCreatedNamespace(out adminapi.CreatedNamespace) error {
	a.warnLagging(out.Change)
	secret := secretOf(out.Token)
	t := cli.Row([]string{"NAME", "ID", "DURABILITY", "TOKEN"}, out.Namespace.Name, out.Namespace.ID, out.Namespace.Durability, secret)
	if err := a.print(out, t); err != nil {
		return err
	}
	if secret != "" && a.Terminal() != nil {
		fmt.Fprintln(a.Stderr, connectHint(out.Namespace, out.Token.Token))
	}
	return nil
}

func nsList(p *cli.Program) *cobra.Command {
	var deleted bool
	var labels []string
	var state, sort string
	c := adminCommand(p, "list", "List the namespaces", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		if deleted && (len(labels) > 0 || state != "") {
			return errors.New("--deleted can't be combined with --label or --state")
		}
		if deleted && sort != "" {
			return errors.New("--deleted can't be combined with --sort")
		}
		if deleted {
			return a.listDeletedNamespaces(ctx)
		}
		order, err := namespaceOrder(sort)
		if err != nil {
			return err
		}
		var options []adminapi.Option
		for _, label := range labels {
			options = append(options, adminapi.WithLabel(label))
		}
		if state != "" {
			options = append(options, adminapi.WithState(state))
		}
		plain := len(options) == 0 && sort == ""
		sized := sort != "" || a.Terminal() != nil && !a.StructuredOutput()
		if sized {
			options = append(options, adminapi.WithUsage())
		}
		list, err := a.client.Namespaces(ctx, options...)
		if cli.HasCode(err, adminapi.CodeForbidden) && plain {
			if caller, _ := a.client.Caller(ctx, ""); caller.Person != nil { // After a failure, the first error says more.
				return a.printNamespacesOf(caller.Person)
			}
		}
		if err != nil {
			return err
		}
		slices.SortStableFunc(list, order)
		if a.Text("output") == "yaml" && state != adminapi.StateInGrace {
			return a.printManifest(ctx, list)
		}
		if sized {
			return a.print(list, sizedNamespaceTable(list))
		}
		return a.print(list, namespaceTable(list...))
	})
	c.Long = c.Short + `.

With -o yaml the output is a file for atoll ns apply, with all settings and tokens. For an admin it includes the token
hashes, which restore the same secrets in this cluster and in one restored from its metadata. In any other cluster, ns
apply generates new secrets.`
	c.Flags().BoolVar(&deleted, "deleted", false, "list deleted namespaces that are in their grace period, or that some node has not purged yet")
	c.Flags().StringArrayVar(&labels, "label", nil, "only namespaces with this label, KEY=VALUE; may be repeated")
	c.Flags().StringVar(&sort, "sort", "", "sort by name, group, or size with the largest first; piped output then has groups and sizes too")
	c.Flags().StringVar(&state, "state", "", "only namespaces in this state: active, importing, suspended or in-grace")
	return c
}

func nsShow(p *cli.Program) *cobra.Command {
	return adminCommand(p, "show NAME", "Show a namespace's settings and usage", cobra.ExactArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
		n, err := a.client.Namespace(ctx, args[0])
		if err != nil {
			return err
		}
		t := describeNamespace(n)
		describeShards(t, &n)
		return a.print(n, t)
	})
}

func nsUpdate(p *cli.Program) *cobra.Command {
	var settings settingFlags[adminapi.UpdateNamespace]
	c := adminCommand(p, "update NAME", "Change a namespace's settings", cobra.ExactArgs(1), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			in, err := settings.buildRequest()
			if err != nil {
				return err
			}
			if err := requireChange(in); err != nil {
				return err
			}
			return a.updateNamespace(ctx, args[0], in)
		})
	settings = addUpdateFlags(c.Flags())
	return c
}

// updateNamespace sends an update, and prints the resulting namespace.
func (a *adminCall) updateNamespace(ctx context.Context, name string, in adminapi.UpdateNamespace) error {
	out, err := a.client.UpdateNamespace(ctx, name, in, a.requestOptions()...)
	if err != nil {
		return err
	}
	a.warnLagging(out.Change)
	return a.print(out, describeNamespace(out.Namespace))
}
