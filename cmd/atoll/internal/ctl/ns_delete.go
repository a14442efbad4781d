package ctl

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const purgeQuestion = "Permanently delete all data of %q?"

func nsDelete(p *cli.Program) *cobra.Command {
	var now bool
	c := adminCommand(p, "delete NAME", "Delete a namespace and its tokens; its data is purged after a grace period", cobra.ExactArgs(1), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			options := a.requestOptions()
			if now {
				options = append(options, adminapi.AtOnce())
			}
			out, err := a.client.DeleteNamespace(ctx, args[0], options...)
			if err != nil {
				return err
			}
			return a.printDeletedNamespace(args[0], out)
		})
	c.Long = c.Short + ".\nIts sessions are closed and its name is free at once. ns undelete can restore it until the servers' delete-grace ends."
	c.Flags().BoolVar(&now, "now", false, "purge the data at once, without a grace period; this can't be undone")
	p.AddDeleteConfirmation(c, purgeQuestion, func() bool { return now })
	return c
}

// printDeletedNamespace prints the result of ns delete or ns purge.
func (a *adminCall) printDeletedNamespace(name string, out adminapi.DeletedNamespaceReply) error {
	a.warnLagging(out.Change)
	t := cli.Row([]string{"DELETED", "REVISION", "PURGE AT"}, name, out.Revision, purgeTime(out.Namespace))
	return a.print(out, t)
}

// purgeTime returns when a deleted namespace's data is purged. d is nil if every node has already purged it.
func purgeTime(d *adminapi.DeletedNamespace) any {
	if d == nil || d.PurgeAt == nil {
		return "now"
	}
	return *d.PurgeAt
}

func (a *adminCall) listDeletedNamespaces(ctx context.Context) error {
	list, err := a.client.DeletedNamespaces(ctx)
	if err != nil {
		return err
	}
	t := &cli.Table{Header: []string{"NAME", "ID", "STATE", "PURGE AT", "WAITING FOR"}}
	for _, d := range list {
		t.Add(d.Name, d.ID, d.State, purgeTime(&d), d.WaitingFor)
	}
	return a.print(list, t)
}

func nsUndelete(p *cli.Program) *cobra.Command {
	var token firstTokenFlags
	var name string
	c := adminCommand(p, "undelete NAME-or-ID", "Restore a deleted namespace during its grace period, with a new token", cobra.ExactArgs(1), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			in := adminapi.Undelete{Name: name}
			var err error
			if in.Token, err = token.request(a); err != nil {
				return err
			}
			id, err := a.deletedNamespaceID(ctx, args[0])
			if err != nil {
				return err
			}
			out, err := a.client.UndeleteNamespace(ctx, id, in, a.requestOptions()...)
			if err != nil {
				return err
			}
			return a.printCreatedNamespace(out)
		})
	c.Long = c.Short + ".\nA numeric argument is read as an ID. The namespace's old tokens stay revoked."
	token.register(c.Flags(), "don't create a token")
	c.Flags().StringVar(&name, "as", "", "restore it under this name (default: its previous name)")
	return c
}

// deletedNamespaceID returns the id of a deleted namespace that has not been purged yet, given its name. A numeric argument is
// already an id, and is returned unchanged.
func (a *adminCall) deletedNamespaceID(ctx context.Context, nameOrID string) (uint64, error) {
	if id, err := strconv.ParseUint(nameOrID, 10, 64); err == nil && id > 0 {
		return id, nil
	}
	list, err := a.client.DeletedNamespaces(ctx)
	if err != nil {
		return 0, err
	}
	var id uint64
	for _, d := range list {
		if d.Name != nameOrID || d.State != adminapi.StateInGrace {
			continue
		}
		if id != 0 {
			return 0, fmt.Errorf("several deleted namespaces had the name %q: give an id from atoll ns list --deleted", nameOrID)
		}
		id = d.ID
	}
	if id == 0 {
		return 0, fmt.Errorf("no deleted namespace in its grace period has the name %q: see atoll ns list --deleted", nameOrID)
	}
	return id, nil
}

func nsPurge(p *cli.Program) *cobra.Command {
	c := adminCommand(p, "purge ID", "Purge a deleted namespace's data now, ending its grace period", cobra.ExactArgs(1), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			id, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil || id == 0 {
				return fmt.Errorf("ID %q is not a number: see atoll ns list --deleted", args[0])
			}
			out, err := a.client.PurgeNamespace(ctx, id, a.requestOptions()...)
			if err != nil {
				return err
			}
			name := args[0]
			if out.Namespace != nil {
				name = out.Namespace.Name
			}
			return a.printDeletedNamespace(name, out)
		})
	p.AddDeleteConfirmation(c, purgeQuestion, func() bool { return true })
	return c
}
