package ctl

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const restrictedKeysNote = "atoll: only the keys that the token's rules allow reading are listed"

func nsHotKeys(p *cli.Program) *cobra.Command {
	var duration time.Duration
	c := untimedAdminCommand(p, "hot-keys NAME", "List the keys that a namespace uses most right now", cobra.ExactArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
		ctx, cancel := context.WithTimeout(ctx, duration+a.Duration("timeout"))
		defer cancel()
		hot, err := a.client.HotKeys(ctx, args[0], duration)
		if err != nil {
			return a.addAdvice(err)
		}
		return a.printHotKeys(hot)
	})
	c.Long = c.Short + `.

The namespace's primaries and replicas count the keys that commands name, in all databases, only while this command runs.
It needs a token of the namespace, or an admin's. The exit code is 5 if a node's counts are missing.`
	c.Flags().DurationVar(&duration, "duration", 2*time.Second, "how long to count, 100ms to 30s")
	config.SetBounds(c.Flags(), "duration", adminapi.HotKeysDurationMin.String(), adminapi.HotKeysDurationMax.String())
	return c
}

func (a *adminCall) printHotKeys(hot adminapi.HotKeys) error {
	t := &cli.Table{Header: []string{"DB", "READS", "WRITES", "USES/S", "SHARE", "KEY"}}
	for _, key := range hot.Keys {
		share := ""
		if hot.Total > 0 {
			share = fmt.Sprintf("%.1f%%", 100*float64(key.Uses())/float64(hot.Total))
		}
		t.Add(key.DB, key.Reads, key.Writes, fmt.Sprintf("%.1f", hot.PerSecond(key.Uses())), share, keyNameText(key.Name))
	}
	if err := a.print(hot, t); err != nil {
		return err
	}
	if hot.Restricted {
		fmt.Fprintln(a.Stderr, restrictedKeysNote)
	}
	if hot.UndercountMax > 0 {
		fmt.Fprintf(a.Stderr, "atoll: many different keys were used, so each count may be too low by up to %d\n", hot.UndercountMax)
	}
	if warning := hot.Warning(); warning != "" {
		return fmt.Errorf("%w: %s", cli.ErrIncomplete, warning)
	}
	return nil
}

func nsLargestKeys(p *cli.Program) *cobra.Command {
	var db uint32
	c := adminCommand(p, "largest-keys NAME", "List the largest keys in a sample of a namespace", cobra.ExactArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
		largest, err := a.client.LargestKeys(ctx, args[0], db)
		if err != nil {
			return err
		}
		t := &cli.Table{Header: []string{"SIZE", "TYPE", "ITEMS", "KEY"}}
		for _, key := range largest.Keys {
			t.Add(cli.Cell{Piped: fmt.Sprint(key.Bytes), Terminal: units.RoundSize(key.Bytes)}, key.Type, key.Items, keyNameText(key.Name))
		}
		if err := a.print(largest, t); err != nil {
			return err
		}
		if largest.Restricted {
			fmt.Fprintln(a.Stderr, restrictedKeysNote)
		}
		if largest.Sampled < largest.Total {
			fmt.Fprintf(a.Stderr, "atoll: the sample has %d of the database's %d keys\n", largest.Sampled, largest.Total)
		}
		return nil
	})
	c.Flags().Uint32Var(&db, "db", 0, "number of the database, 0 to 15")
	config.SetBounds(c.Flags(), "db", "0", "15")
	return c
}

func keyNameText(name adminapi.Text) string {
	switch {
	case name.Bytes == 0:
		return "(empty)"
	case name.Truncated:
		return fmt.Sprintf("%s... (%d bytes)", name.Text, name.Bytes)
	}
	return name.Text
}
