package ctl

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func nsUnflush(p *cli.Program) *cobra.Command {
	var list, partial bool
	var id uint64
	c := adminCommand(p, "unflush NAME", "Undo a FLUSHALL or FLUSHDB", cobra.ExactArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
		there, err := a.client.UndoableFlushes(ctx, args[0])
		switch {
		case err != nil:
			return err
		case list:
			return a.print(there, flushTable(there.Flushes))
		case len(there.Flushes) == 0:
			return fmt.Errorf("namespace %q has no flush that can be undone", args[0])
		case id == 0:
			id = there.Flushes[0].ID
		}
		now, err := a.client.UndoFlush(ctx, args[0], adminapi.Unflush{Flush: id, Partial: partial})
		if err != nil {
			return err
		}
		var back []adminapi.Flush
		for _, f := range there.Flushes {
			if f.ID == id {
				back = append(back, f)
			}
		}
		if len(now.Flushes) > 0 && now.Flushes[0].ID > id && now.Flushes[0].ID > there.Flushes[0].ID {
			fmt.Fprintf(a.Stderr, "atoll: the replaced data is retained until %s: atoll ns unflush %s restores it\n", now.Flushes[0].Until.Format("15:04:05 MST on Jan 2"), args[0])
		}
		if len(back) > 0 && back[0].Slots != 0 {
			fmt.Fprintf(a.Stderr, "atoll: this flush covered only %d of the %d slots: --list shows the flushes of the others, and --flush undoes them\n", back[0].Slots, hashslot.Count)
		}
		return a.print(adminapi.FlushedData{Flushes: back}, flushTable(back))
	})
	c.Long = c.Short + `.

Without --flush, the most recent flush is undone. Data written to those databases since the flush is replaced, and is
retained in turn: repeating the command restores it. Flushed data is retained for the data nodes' flush-grace (a day by
default), or until disk space runs low.`
	c.Flags().BoolVar(&list, "list", false, "only list the flushes that can be undone")
	c.Flags().BoolVar(&partial, "partial", false, "if some shards no longer have the flush, undo it in the others")
	c.Flags().Uint64Var(&id, "flush", 0, "the flush to undo, from the FLUSH column of --list")
	config.SetBounds(c.Flags(), "flush", "1", "9007199254740991")
	return c
}

func flushTable(list []adminapi.Flush) *cli.Table {
	t := &cli.Table{Header: []string{"FLUSH", "AT", "KEPT UNTIL", "DB", "KEYS", "BYTES"}}
	notes := slices.ContainsFunc(list, func(f adminapi.Flush) bool { return f.Slots != 0 || f.Incomplete != "" }) // Only with shards.
	if notes {
		t.Header = append(t.Header, "SLOTS", "INCOMPLETE")
	}
	for _, f := range list {
		if len(f.Databases) == 0 { // The shards that still have it were empty.
			f.Databases = make([]adminapi.FlushedDatabase, 1)
		}
		for _, d := range f.Databases {
			t.Add([]any{f.ID, f.At, f.Until, d.DB, d.Keys, cli.ByteSize(d.Bytes), cmp.Or(f.Slots, hashslot.Count), f.Incomplete}[:len(t.Header)]...)
		}
	}
	return t
}
