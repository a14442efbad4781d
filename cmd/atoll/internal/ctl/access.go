package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// AccessCommand builds the "atoll access" command.
func AccessCommand(p *cli.Program) *cobra.Command {
	return cli.Group("access", "Manage the sign-in rules, and the access of people and CI jobs",
		accessList(p), accessSet(p), accessRemove(p), accessApply(p), accessShow(p), accessRevoke(p))
}

func accessList(p *cli.Program) *cobra.Command {
	return adminCommand(p, "list", "List the sign-in rules", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		list, err := a.signInRules(ctx)
		if err != nil {
			return err
		}
		return a.print(list.Rules, signInRuleTable(list.Rules...))
	})
}

// signInRules returns the cluster's rules, and warns if they have no effect or accept unverified addresses.
func (a *adminCall) signInRules(ctx context.Context) (adminapi.SignInRuleList, error) {
	list, err := a.client.SignInRules(ctx)
	if err == nil && list.Issuer == "" && len(list.Issuers) == 0 {
		fmt.Fprintf(a.Stderr, "atoll: sign-in is off at %s: rules have no effect until the metadata nodes have an oidc-issuer\n", a.AdminHost())
	}
	for _, warning := range list.Warnings {
		fmt.Fprintln(a.Stderr, "atoll: warning:", cli.Escape(warning))
	}
	return list, err
}

func signInRuleTable(rules ...adminapi.SignInRule) *cli.Table {
	t := &cli.Table{Header: []string{"NAME", "CLAIMS", "ROLE", "NAMESPACE LABELS", "ISSUER"}, TerminalColumns: 1}
	for _, r := range rules {
		claims := cli.Cell{Piped: labelsText(r.Claims), Terminal: labelsText(r.Claims)}
		if r.AllowUnverifiedEmail {
			claims.Terminal += " (may be unverified)"
		}
		t.Add(r.Name, claims, r.Role, labelsText(r.NamespaceLabels), r.Issuer)
	}
	return t
}

func accessSet(p *cli.Program) *cobra.Command {
	var claims, labels []string
	var role, issuer string
	var allowUnverified bool
	c := adminCommand(p, "set NAME", "Create or replace a sign-in rule", cobra.ExactArgs(1), []string{"wait"}, func(ctx context.Context, a *adminCall, args []string) (err error) {
		if len(claims) == 0 || role == "" {
			return errors.New("a rule needs --claim and --role")
		}
		rule := adminapi.SignInRule{Name: args[0], Role: role, AllowUnverifiedEmail: allowUnverified, Issuer: issuer}
		if rule.Claims, err = parseLabels("--claim", claims); err != nil {
			return err
		}
		if rule.NamespaceLabels, err = parseLabels("--namespace-label", labels); err != nil {
			return err
		}
		change, err := a.client.SetSignInRule(ctx, rule, a.requestOptions()...)
		if err != nil {
			return err
		}
		a.warnLagging(change)
		stored, _ := a.signInRules(ctx) // It fails if the change has ended the caller's own session.
		if i := slices.IndexFunc(stored.Rules, func(r adminapi.SignInRule) bool { return r.Name == rule.Name }); i >= 0 {
			rule = stored.Rules[i]
		}
		return a.print(rule, signInRuleTable(rule))
	})
	c.Flags().BoolVar(&allowUnverified, "allow-unverified-email", false, "let the claim email match although the provider sends no email_verified; only for a provider at which nobody can choose their address")
	c.Flags().StringArrayVar(&claims, "claim", nil, "a claim that must have this value, or be a list that contains it, NAME=VALUE; may be repeated for different claims, and all must match")
	c.Flags().StringVar(&issuer, "issuer", "", "the only issuer whose tokens match, by its name in oidc-issuers or by its URL; defaults to oidc-issuer")
	c.Flags().StringVar(&role, "role", "", "viewer, operator or admin in the whole cluster; or read-only, read-write or owner, with --namespace-label")
	c.Flags().StringArrayVar(&labels, "namespace-label", nil, "the role holds in the namespaces that have this label, KEY=VALUE; may be repeated, and all must match")
	c.Long = c.Short + `.

A person gets the roles of all rules that match. Sessions have the rules that matched when they began, and lose a rule
when it is changed or removed. So people sign in again to get a new or changed rule.

The claim email counts only if the provider also sends email_verified with the value true.`
	return c
}

func accessRemove(p *cli.Program) *cobra.Command {
	return adminCommand(p, "remove NAME", "Remove a sign-in rule, and end the access that it gives", cobra.ExactArgs(1), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			out, err := a.client.RemoveSignInRule(ctx, args[0], a.requestOptions()...)
			if err != nil {
				return err
			}
			a.warnLagging(out)
			return a.print(out, cli.Row([]string{"REMOVED", "REVISION"}, args[0], out.Revision))
		})
}

// ruleChange is one step of "atoll access apply".
type ruleChange struct {
	Action string              `json:"action"` // create, update or remove
	Rule   adminapi.SignInRule `json:"rule"`
}

func accessApply(p *cli.Program) *cobra.Command {
	var file string
	var prune, dryRun bool
	c := adminCommand(p, "apply -f FILE", "Create and update sign-in rules to match a file", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		wanted, err := readSignInRules(file, a.Stdin)
		if err != nil {
			return err
		}
		changes, err := a.planRuleChanges(ctx, wanted, prune)
		if err != nil {
			return err
		}
		t := &cli.Table{Header: []string{"ACTION", "RULE"}}
		for i, change := range changes {
			var out adminapi.Change
			options := []adminapi.Option{cli.WithNewKey()}
			if i == len(changes)-1 { // The changes may have revoked temporary tokens.
				options = append(options, adminapi.WaitApplied(cli.TemporaryWait))
			}
			switch {
			case dryRun:
			case change.Action == "remove":
				out, err = a.client.RemoveSignInRule(ctx, change.Rule.Name, options...)
			default:
				out, err = a.client.SetSignInRule(ctx, change.Rule, options...)
			}
			if err != nil {
				err = fmt.Errorf("%s the rule %s, after %d of %d changes: %w", change.Action, change.Rule.Name, i, len(changes), err)
				return a.Changes.ExplainUnchecked(err)
			}
			a.warnLagging(out)
			t.Add(change.Action, change.Rule.Name)
		}
		return a.print(changes, t)
	})
	c.Flags().StringVarP(&file, "file", "f", "", "YAML or JSON file with a list of rules; - is stdin")
	c.Flags().BoolVar(&prune, "prune", false, "remove the rules that the file doesn't have")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only show the changes")
	c.Long = c.Short + `.

  - name: shop-team
    claims: {groups: shop}
    role: owner
    namespace_labels: {team: shop}

That is also what atoll access list -o yaml prints. Every rule is checked before the first one is changed.`
	return c
}

// planRuleChanges returns the changes that lead to the wanted rules, after the API has validated each new rule.
func (a *adminCall) planRuleChanges(ctx context.Context, wanted []adminapi.SignInRule, prune bool) ([]ruleChange, error) {
	list, err := a.signInRules(ctx)
	if err != nil {
		return nil, err
	}
	existing := list.Rules
	caller, err := a.client.Caller(ctx, "")
	if err != nil {
		return nil, err
	}
	// A person may lose their access with a rule that makes them an admin, so those rules are changed last.
	changes, last := []ruleChange{}, []ruleChange{}
	add := func(change ruleChange, old adminapi.SignInRule) {
		if old.Role == "admin" && caller.Person != nil && slices.Contains(caller.Person.Rules, old.Name) {
			last = append(last, change)
		} else {
			changes = append(changes, change)
		}
	}
	for _, rule := range wanted {
		action, old := "create", adminapi.SignInRule{}
		if i := slices.IndexFunc(existing, func(r adminapi.SignInRule) bool { return r.Name == rule.Name }); i >= 0 {
			old = existing[i]
			action, existing = "update", slices.Delete(existing, i, i+1)
			if sameRule(old, rule, list.Issuers) {
				continue
			}
		}
		if _, err := a.client.SetSignInRule(ctx, rule, adminapi.DryRun()); err != nil {
			return nil, fmt.Errorf("nothing was changed: check the rule %q: %w", rule.Name, err)
		}
		add(ruleChange{action, rule}, old)
	}
	for _, rule := range existing {
		if prune {
			add(ruleChange{"remove", rule}, rule)
		}
	}
	return append(changes, last...), nil
}

// sameRule compares two rules, each of which may give its issuer by name or by URL.
func sameRule(a, b adminapi.SignInRule, issuerURLs map[string]string) bool {
	if cmp.Or(issuerURLs[a.Issuer], a.Issuer) != cmp.Or(issuerURLs[b.Issuer], b.Issuer) {
		return false
	}
	if a.Role != b.Role || a.AllowUnverifiedEmail != b.AllowUnverifiedEmail {
		return false
	}
	return maps.Equal(a.Claims, b.Claims) && maps.Equal(a.NamespaceLabels, b.NamespaceLabels)
}
