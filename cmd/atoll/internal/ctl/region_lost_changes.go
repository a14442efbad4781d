package ctl

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func regionLostChanges(p *cli.Program) *cobra.Command {
	var dismiss bool
	c := adminCommand(p, "lost-changes", "List the changes of the metadata that a promotion has lost", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		if dismiss {
			out, err := a.client.DismissLostChanges(ctx)
			if err != nil {
				return err
			}
			return printLostChanges(a, "DISMISSED", out.LostChanges)
		}
		lost, err := a.client.LostChanges(ctx)
		if err != nil {
			return err
		}
		return printLostChanges(a, "CHANGE", lost)
	})
	c.Long = c.Short + `.

The nodes of the former region report these when they return. Revocations of tokens and people, and earlier expiries, are
repeated automatically. Repeat the other changes that you still want, and then give --dismiss, which ends the warning in
atoll status. For the keys that were lost, see atoll lost.`
	c.Flags().BoolVar(&dismiss, "dismiss", false, "empty the list, and print it one last time")
	return c
}

func printLostChanges(a *adminCall, header string, lost adminapi.LostChanges) error {
	table := &cli.Table{Header: []string{header}}
	for _, change := range lost.Changes {
		table.Add(change)
	}
	if err := a.print(lost, table); err != nil {
		return err
	}
	if lost.Incomplete {
		return fmt.Errorf(`%w: more changes were lost than the list holds: search the logs of the metadata nodes for "a promotion has lost a change"`, cli.ErrIncomplete)
	}
	return nil
}
