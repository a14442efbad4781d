package ctl

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const personHelp = `.

PERSON is the name that the audit log shows, or the provider's claim sub. If two people share a name, give the SUBJECT of one.
A token belongs to the person who created or rotated it, directly or through other tokens. Tokens whose creators are not
recorded are listed as unattributed, and the exit code is then 5: rotate or revoke those yourself.`

func accessShow(p *cli.Program) *cobra.Command {
	c := adminCommand(p, "show PERSON", "List a person's sessions and tokens", cobra.ExactArgs(1), nil,
		func(ctx context.Context, a *adminCall, args []string) error {
			out, err := a.client.PersonAccess(ctx, args[0])
			if err != nil {
				return err
			}
			if err := a.print(out, credentialTable(out, "valid")); err != nil {
				return err
			}
			if !out.Known {
				fmt.Fprintf(a.Stderr, "atoll: the cluster has no record of %s: check the spelling\n", cli.Escape(out.Person))
			}
			return checkAttributed(out)
		})
	c.Long = c.Short + personHelp
	return c
}

func accessRevoke(p *cli.Program) *cobra.Command {
	c := adminCommand(p, "revoke PERSON", "Revoke a person's sessions and tokens, and close their connections", cobra.ExactArgs(1), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			out, err := a.client.RevokePerson(ctx, args[0], a.requestOptions()...)
			if err != nil {
				return err
			}
			if err := a.print(out, credentialTable(out.PersonAccess, "revoked")); err != nil {
				return err
			}
			fmt.Fprintf(a.Stderr, "atoll: %s can sign in again, unless the identity provider or the sign-in rules refuse that\n", cli.Escape(out.Person))
			if err := cli.CheckApplied(out.Change, "the tokens"); err != nil {
				return err
			}
			if !out.Known {
				return fmt.Errorf("%w: the cluster has no record of %s, so only the provider's tokens with that name were revoked: check the spelling", cli.ErrIncomplete, out.Person)
			}
			return checkAttributed(out.PersonAccess)
		})
	c.Long = c.Short + personHelp + `

Disable the person at the identity provider first. Applications that use one of their tokens lose access too, so find those
with atoll access show, and rotate them beforehand. The exit code is 4 if a data node has not applied the change within --wait.`
	return c
}

// credentialTable lists a person's credentials with the given status, and then the unattributed ones.
func credentialTable(access adminapi.PersonAccess, status string) *cli.Table {
	t := &cli.Table{Header: []string{"STATUS", "KIND", "ID", "NAMESPACE", "ROLE", "LABEL", "EXPIRES", "SUBJECT"}}
	add := func(status string, list []adminapi.Credential) {
		for _, c := range list {
			t.Add(status, c.Kind, c.ID, c.Namespace, c.Role, c.Label, timeOr(c.ExpiresAt, "never"), c.Subject)
		}
	}
	add(status, access.Credentials)
	add("unattributed", access.Unattributed)
	return t
}

// checkAttributed returns an error if the person may have more credentials than are listed as theirs.
func checkAttributed(access adminapi.PersonAccess) error {
	var reasons []string
	if n := len(access.Unattributed); n > 0 {
		reasons = append(reasons, fmt.Sprintf("the creators of the unattributed tokens (%d) are not recorded, and those stay valid: rotate the ones that %s may have", n, access.Person))
	}
	if access.Omitted > 0 {
		reasons = append(reasons, fmt.Sprintf("%d more are not listed", access.Omitted))
	}
	if len(reasons) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s", cli.ErrIncomplete, strings.Join(reasons, "; "))
}
