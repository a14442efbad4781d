package ctl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TokenCommand builds the "atoll token" command.
func TokenCommand(p *cli.Program) *cobra.Command {
	return cli.Group("token", "Manage tokens, the passwords of tenants and operators", tokenCreate(p), tokenList(p), tokenUpdate(p), tokenRotate(p), tokenRevoke(p), tokenRecover(p))
}

func tokenCreate(p *cli.Program) *cobra.Command {
	var flags tokenFlags
	var exempt bool
	c := adminCommand(p, "create NAMESPACE", "Create a token; its secret is shown only once", cobra.ExactArgs(1), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			in, err := flags.tokenRequest(a)
			if err != nil {
				return err
			}
			in.Exempt = exempt
			out, err := a.client.CreateToken(ctx, args[0], in, a.requestOptions()...)
			if err != nil {
				return err
			}
			a.warnLagging(out.Change)
			defer a.printConnectHint(ctx, out.Token.Token)
			return a.print(out, secretTable(out.Token))
		})
	flags.register(c.Flags(), "label")
	c.Flags().BoolVar(&exempt, "exempt", false, "with --role read-only, for an operator's tool: its reads spend none of the namespace's limits, and don't count as accesses")
	return c
}

// checkRules validates a token's rules and user name, for commands that would otherwise fail after their first change.
func checkRules(rules, user string) error {
	if _, err := acl.Parse(strings.Join(strings.Fields(rules), " ")); err != nil {
		return fmt.Errorf("rules: %w", err)
	}
	if err := acl.CheckUser(user); err != nil {
		return fmt.Errorf("user: %w", err)
	}
	return nil
}

// secretOf returns a new token's secret, or "" if no token was created.
func secretOf(t *adminapi.CreatedToken) string {
	if t == nil {
		return ""
	}
	return t.Secret
}

func secretTable(t adminapi.CreatedToken) *cli.Table {
	return cli.Row([]string{"NAMESPACE", "ID", "ROLE", "TOKEN"}, t.Namespace, t.ID, t.Role, t.Secret)
}

func tokenList(p *cli.Program) *cobra.Command {
	return adminCommand(p, "list NAMESPACE", "List the tokens of a namespace", cobra.ExactArgs(1), nil,
		func(ctx context.Context, a *adminCall, args []string) error {
			list, err := a.client.Tokens(ctx, args[0])
			if err != nil {
				return err
			}
			return a.print(list, tokenTable(list))
		})
}

func tokenTable(list []adminapi.Token) *cli.Table {
	t := &cli.Table{Header: []string{"ID", "ROLE", "LABEL", "CREATED", "LAST USED", "CONNECTIONS", "EXPIRES", "REPLACED BY"}}
	if slices.ContainsFunc(list, func(t adminapi.Token) bool { return t.User+t.Rules != "" }) {
		t.Header, t.TerminalColumns = append(t.Header, "USER", "RULES"), 2
	}
	for _, token := range list {
		role := token.Role
		if token.Exempt {
			role += ",exempt"
		}
		row := []any{token.ID, role, token.Label, token.CreatedAt, timeOr(token.LastUsedAt, ""), token.Connections,
			timeOr(token.ExpiresAt, "never"), token.ReplacedBy, token.User, token.Rules}
		t.Add(row[:len(t.Header)]...)
	}
	return t
}

// timeOr returns *t, or word if t is nil.
func timeOr(t *time.Time, word string) any {
	if t == nil {
		return word
	}
	return *t
}

func tokenUpdate(p *cli.Program) *cobra.Command {
	var label, expires, rules, user string
	var c *cobra.Command
	c = adminCommand(p, "update NAMESPACE ID", "Change a token's label, expiry, rules or user name", cobra.ExactArgs(2), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			given := func(flag string, value *string) *string {
				if !c.Flags().Changed(flag) {
					return nil
				}
				return value
			}
			in := adminapi.UpdateToken{ExpiresAt: expires, Label: given("label", &label), Rules: given("rules", &rules), User: given("user", &user)}
			if in == (adminapi.UpdateToken{}) {
				return errors.New("nothing to change: give --label, --expires, --rules or --user")
			}
			if ttl, err := units.ParseDuration(expires); err == nil {
				in.ExpiresAt = a.idempotencyKeyTime().Add(ttl).UTC().Format(time.RFC3339Nano)
			}
			out, err := a.client.UpdateToken(ctx, args[0], args[1], in, a.requestOptions()...)
			if err != nil {
				return err
			}
			a.warnLagging(out.Change)
			t := cli.Row([]string{"ID", "LABEL", "EXPIRES"}, out.Token.ID, out.Token.Label, timeOr(out.Token.ExpiresAt, "never"))
			return a.print(out, t)
		})
	c.Flags().StringVar(&label, "label", "", "description of the token, at most 128 bytes")
	c.Flags().StringVar(&expires, "expires", "", "when it expires: a duration from now, a time (RFC 3339), or never")
	c.Flags().StringVar(&rules, "rules", "", "rules in Redis' ACL syntax, which replace all present ones, also for open sessions; '' removes them")
	cli.AllowEmpty(c.Flags(), "rules")
	c.Flags().StringVar(&user, "user", "", "user name for AUTH name secret; '' removes it")
	return c
}

func tokenRotate(p *cli.Program) *cobra.Command {
	var secret, label string
	var overlap time.Duration
	c := adminCommand(p, "rotate NAMESPACE ID", "Replace a token with a new one; the new secret is shown only once", cobra.ExactArgs(2), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			flags := tokenFlags{secret: secret, label: label}
			token, err := flags.tokenRequest(a)
			if err != nil {
				return err
			}
			in := adminapi.RotateToken{OverlapMs: overlap.Milliseconds(), Secret: token.Secret, Label: label}
			out, err := a.client.RotateToken(ctx, args[0], args[1], in, a.requestOptions()...)
			if err != nil {
				return err
			}
			a.warnLagging(out.Change)
			defer a.printConnectHint(ctx, out.Token.Token)
			return a.print(out, secretTable(out.Token))
		})
	config.AddDuration(c.Flags(), &overlap, "overlap", 0, "how long the old token stays valid, at most 90d; 0s expires it at once")
	c.Flags().StringVar(&secret, "secret", "", "the new token's secret, 16 to 512 bytes; - reads one line from stdin (default: generated)")
	c.Flags().StringVar(&label, "label", "", "description of the new token, at most 128 bytes (default: the old token's)")
	return c
}

func tokenRevoke(p *cli.Program) *cobra.Command {
	c := adminCommand(p, "revoke NAMESPACE ID|SECRET", "Revoke a token and close its sessions", cobra.ExactArgs(2), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			out, err := a.revokeToken(ctx, args[0], args[1])
			if err != nil {
				return err
			}
			a.warnLagging(out.Change)
			if args[1] != out.ID {
				args[1] = "-" // The error quotes the command line, which must not have the secret.
			}
			t := cli.Row([]string{"REVOKED", "REVISION"}, out.ID, out.Revision)
			if err := a.print(out, t); err != nil {
				return err
			}
			if err := cli.CheckApplied(out.Change, "it"); err != nil {
				return fmt.Errorf("revoke the token: %w", err)
			}
			return nil
		})
	c.Long = c.Short + `.

The token is given by its id or by its secret. A dash reads either from stdin, which keeps a secret out of the shell's history.

A data node that has not received the revocation keeps accepting the token until it reaches the metadata service again,
or until its view-stale-max has passed, if that is set. The exit code is 0 if every data node has applied the revocation
within --wait. It is 4 if some node has not, including one that is down; the revocation is committed in either case.`
	return c
}

// revokeToken revokes a token by its id or its secret, or by the line on stdin if token is "-". It puts the text into a URL
// only if that is known to be an id.
func (a *adminCall) revokeToken(ctx context.Context, namespace, token string) (out adminapi.RevokedToken, err error) {
	if token == "-" {
		if token, err = readSecret("stdin", a.Stdin); err != nil {
			return out, err
		}
	}
	options := a.requestOptions()
	out, err = a.client.RevokeTokenBySecret(ctx, namespace, adminapi.RevokeSecret{Token: token}, options...)
	if !cli.HasCode(err, adminapi.CodeMethod) {
		return out, err
	}
	// The metadata node runs an earlier release, which revokes only by id.
	if !strings.HasPrefix(token, adminapi.TokenIDPrefix) {
		tokens, err := a.client.Tokens(ctx, namespace)
		if err != nil {
			return out, err
		}
		if !slices.ContainsFunc(tokens, func(t adminapi.Token) bool { return t.ID == token }) {
			return out, fmt.Errorf("namespace %q has no token with this id, and the metadata node must be upgraded before it can revoke by secret", namespace)
		}
	}
	out.ID = token
	out.Change, err = a.client.RevokeToken(ctx, namespace, out.ID, options...)
	return out, err
}
