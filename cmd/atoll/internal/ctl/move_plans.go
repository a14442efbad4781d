package ctl

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const planHelp = `The metadata service runs the moves a few at a time, also if this command is interrupted or the metadata leader
changes. The command waits for them, and fails unless all are done. ns moves shows their progress, and ns move --cancel
cancels one. Each shard of a sharded namespace is planned and moved by itself, and is listed as NAME/SHARD.`

// planFlags are the flags of the commands that plan moves.
type planFlags struct {
	in             adminapi.PlanMoves
	selector       []string
	rate           string
	noWait, dryRun bool
}

func (f *planFlags) register(flags *pflag.FlagSet, selectorHelp string) {
	flags.StringArrayVar(&f.selector, "group-selector", nil, selectorHelp+" with this label, KEY=VALUE; may be repeated")
	flags.Uint32Var(&f.in.MovesMax, "moves-max", 0, "most moves to queue (default: 1024)")
	config.SetBounds(flags, "moves-max", "1", "1024")
	flags.StringVar(&f.rate, "rate", "", "most bytes that each move copies per second, such as 20MiB; at least 64KiB (default: the source node's)")
	flags.BoolVar(&f.in.Force, "force", false, "accept targets with fewer in-sync members than the source's min-insync, and don't wait for standby regions")
	flags.BoolVar(&f.noWait, "no-wait", false, "return once the moves are queued")
	flags.BoolVar(&f.dryRun, "dry-run", false, "print the plan and change nothing")
}

func groupEvacuate(p *cli.Program) *cobra.Command {
	var f planFlags
	var undo bool
	var c *cobra.Command
	c = untimedAdminCommand(p, "evacuate ID", "Move a group's namespaces to other groups, and place no new ones in it", cobra.ExactArgs(1), nil,
		func(ctx context.Context, a *adminCall, args []string) error {
			id, err := groupID(args)
			if err != nil {
				return err
			}
			if !undo {
				return a.runMovePlan(ctx, f, func(ctx context.Context, in adminapi.PlanMoves, o ...adminapi.Option) (adminapi.MovePlan, error) {
					return a.client.DrainGroup(ctx, id, in, o...)
				})
			}
			for _, name := range []string{"group-selector", "moves-max", "rate", "force", "no-wait", "dry-run"} {
				if c.Flags().Changed(name) {
					return fmt.Errorf("--undo and --%s can't be combined", name)
				}
			}
			ctx, cancel := a.withTimeout(ctx)
			defer cancel()
			out, err := a.client.UpdateGroup(ctx, id, adminapi.UpdateGroup{Draining: new(false)}, cli.WithNewKey())
			if err != nil {
				return err
			}
			return a.print(out, groupTable(out.Group))
		})
	c.Aliases = []string{"drain"} // Its name until 0.4.0.
	c.Long = c.Short + `.

The largest namespace goes first, each to the least used group that has room. The default namespace stays in group 1,
and deleted namespaces stay where they are until they are purged. The command names them, because they block the removal
of the group.

` + planHelp
	f.register(c.Flags(), "move only to groups")
	c.Flags().BoolVar(&undo, "undo", false, "let the group take namespaces again; queued moves go on")
	return c
}

func clusterBalance(p *cli.Program) *cobra.Command {
	var f planFlags
	c := untimedAdminCommand(p, "balance", "Move namespaces to even out the groups' bytes and load", cobra.NoArgs, nil,
		func(ctx context.Context, a *adminCall, _ []string) error {
			return a.runMovePlan(ctx, f, a.client.Balance)
		})
	c.Long = c.Short + `.

A group's share of the bytes follows the size of its disks, and all groups have the same share of the last hour's
commands and execution time. Namespaces leave the groups that are more than 10% above a share. Groups that are being
evacuated take no part.

It is safe to run from a timer. It refuses to plan while sizes are unknown, keeps a namespace's shards apart, and leaves
a shard alone for a day after its move has ended, even in failure. Moves that are under way count towards --moves-max.

` + planHelp
	f.register(c.Flags(), "balance only the groups")
	return c
}

// runMovePlan requests a plan, prints it, and waits for its moves.
func (a *adminCall) runMovePlan(ctx context.Context, f planFlags, send func(context.Context, adminapi.PlanMoves, ...adminapi.Option) (adminapi.MovePlan, error)) (err error) {
	if f.in.GroupSelector, err = parseLabels("--group-selector", f.selector); err != nil {
		return err
	}
	if f.rate != "" {
		rate, err := units.ParseSize(f.rate)
		if err != nil {
			return fmt.Errorf("--rate: %w", err)
		}
		f.in.BytesPerSecond = uint64(rate)
	}
	option := cli.WithNewKey()
	if f.dryRun {
		option = adminapi.DryRun()
	}
	plan, err := callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.MovePlan, error) { return send(ctx, f.in, option) })
	if err != nil {
		return err
	}
	if !a.StructuredOutput() {
		if err := a.printMovePlan(plan); err != nil {
			return err
		}
	}
	if a.Terminal() != nil { // A timer may take any text on stderr for a failure.
		for _, note := range plan.Notes {
			fmt.Fprintln(a.Stderr, "atoll:", cli.Escape(note))
		}
	}
	if !f.dryRun && !f.noWait {
		moves := make([]adminapi.Move, len(plan.Moves))
		for i, m := range plan.Moves {
			moves[i] = m.Move
		}
		err = a.awaitMoves(ctx, moves)
		for i, m := range moves {
			plan.Moves[i].Move = m
		}
	}
	if a.StructuredOutput() {
		err = errors.Join(err, a.print(plan, nil))
	}
	a.warnGroupRemovalBlocked(plan.Deleted)
	return errors.Join(err, skippedError(plan.Skipped))
}

// namedMax is the most namespaces or groups that one kind of message about a plan names.
const namedMax = 10

// warnGroupRemovalBlocked names the deleted namespaces that block the removal of an evacuated group.
func (a *adminCall) warnGroupRemovalBlocked(deleted []adminapi.DeletedNamespace) {
	for _, d := range deleted[:min(len(deleted), namedMax)] {
		fmt.Fprintf(a.Stderr, "atoll: the deleted namespace %q blocks the removal of the group until %s: purge it (atoll ns purge %d), or undelete it and evacuate the group again\n",
			d.Name, units.FormatTime(*d.PurgeAt), d.ID)
	}
	if len(deleted) > namedMax {
		fmt.Fprintf(a.Stderr, "atoll: %d more deleted namespaces block the removal: -o json lists all\n", len(deleted)-namedMax)
	}
}

func (a *adminCall) printMovePlan(plan adminapi.MovePlan) error {
	if len(plan.Moves) == 0 {
		_, err := fmt.Fprintln(a.Stdout, "no moves")
		return err
	}
	t := &cli.Table{Header: []string{"NAMESPACE", "FROM", "TO", "BYTES", "COMMANDS/S", "REASON"}}
	for _, m := range plan.Moves {
		load := cli.CellOf(m.CommandsPerSecond)
		if m.LoadUnknown {
			load = cli.Cell{Terminal: "unknown"}
		}
		t.Add(shardName(m.Namespace, m.Shard), m.From, m.To, cli.ByteSize(m.Bytes), load, m.Reason)
	}
	return a.print(nil, t)
}

// skippedError names the first few namespaces or groups that a plan has left out. It returns nil if there are none.
func skippedError(skipped []adminapi.Skipped) error {
	var all []error
	for _, s := range skipped[:min(len(skipped), namedMax)] {
		if s.Namespace == "" {
			all = append(all, fmt.Errorf("group %d was left out: %s", s.Group, s.Reason))
		} else {
			all = append(all, fmt.Errorf("namespace %q stays in group %d: %s", shardName(s.Namespace, s.Shard), s.Group, s.Reason))
		}
	}
	if len(skipped) > namedMax {
		all = append(all, fmt.Errorf("%d more groups or namespaces were left out: -o json lists all", len(skipped)-namedMax))
	}
	return errors.Join(all...)
}
