package ctl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	movePoll = 100 * time.Millisecond
	// moveUnreadableMax is how long a command keeps waiting for a move whose state it can't read, as during an election.
	moveUnreadableMax = 30 * time.Second
)

// moveFlags are the flags of "atoll ns move".
type moveFlags struct {
	shard                         uint64
	to                            uint32
	rate                          string
	force, noWait, dryRun, cancel bool
}

func nsMove(p *cli.Program) *cobra.Command {
	var f moveFlags
	c := untimedAdminCommand(p, "move NAME", "Move a namespace to another group while clients use it", cobra.ExactArgs(1), nil,
		func(ctx context.Context, a *adminCall, args []string) error { return a.moveNamespace(ctx, args[0], f) })
	c.Long = c.Short + `.

The data is copied in the background. Clients then see one short pause, and continue in the new group. An attempt that a
failure interrupts is repeated.

The command waits, and fails unless the namespace has moved. The move continues if the command is interrupted: ns moves
shows its progress. --rate without --to changes the rate of a move that is queued or running, and doesn't wait.

The shards of a sharded namespace move one by one, so each form of the command then needs --shard.`
	addShardFlag(c.Flags(), &f.shard)
	c.Flags().Uint32Var(&f.to, "to", 0, "id of the target group")
	c.Flags().StringVar(&f.rate, "rate", "", "most bytes to copy per second, such as 20MiB; at least 64KiB, or 0 for the default, which is the source node's")
	c.Flags().BoolVar(&f.force, "force", false, "accept a target with fewer in-sync members than the source's min-insync, and don't wait for standby regions")
	c.Flags().BoolVar(&f.noWait, "no-wait", false, "return once the move is queued")
	c.Flags().BoolVar(&f.dryRun, "dry-run", false, "check the request and change nothing")
	c.Flags().BoolVar(&f.cancel, "cancel", false, "cancel the namespace's move, or dismiss a failed one")
	return c
}

func (f moveFlags) request() (in adminapi.MoveNamespace, err error) {
	switch {
	case f.cancel && (f.to != 0 || f.rate != "" || f.force || f.noWait):
		return in, errors.New("--cancel can't be combined with --to, --rate, --force or --no-wait")
	case !f.cancel && f.to == 0 && (f.rate == "" || f.force):
		return in, errors.New("--to is missing: give the id of the target group, as atoll group list shows it")
	}
	in.To, in.Force = f.to, f.force
	if f.rate != "" {
		rate, err := units.ParseSize(f.rate)
		if err != nil {
			return in, fmt.Errorf("--rate: %w", err)
		}
		in.BytesPerSecond = uint64(rate)
	}
	return in, nil
}

func (a *adminCall) moveNamespace(ctx context.Context, name string, f moveFlags) error {
	in, err := f.request()
	if err != nil {
		return err
	}
	options := a.requestOptions()
	if f.dryRun {
		options = []adminapi.Option{adminapi.DryRun()}
	}
	options = append(options, adminapi.WithShard(f.shard))
	out, err := callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.MoveReply, error) {
		switch {
		case f.cancel:
			return a.client.CancelMove(ctx, name, options...)
		case f.to == 0:
			return a.client.UpdateMove(ctx, name, adminapi.UpdateMove{BytesPerSecond: in.BytesPerSecond}, options...)
		}
		return a.client.MoveNamespace(ctx, name, in, options...)
	})
	switch {
	case errors.Is(err, adminapi.ErrMaybe):
		return fmt.Errorf("%w: see atoll ns moves --all", err)
	case err != nil:
		return err
	case f.dryRun && f.cancel:
		return a.print(out, cli.Row([]string{"NAMESPACE", "WOULD STAY IN"}, shardName(out.Move.Namespace, out.Move.Shard), out.Move.From))
	case f.to == 0 && !f.cancel:
		return a.print(out, rateTable(out.Move, f.dryRun))
	case f.dryRun:
		return a.print(out, cli.Row([]string{"NAMESPACE", "FROM", "WOULD MOVE TO", "SIZE"}, shardName(out.Move.Namespace, out.Move.Shard), out.Move.From, out.Move.To, units.FormatSize(int64(out.Bytes))))
	case f.cancel || f.noWait:
		return a.print(out, moveTable(out.Move))
	}
	moves := []adminapi.Move{out.Move}
	err = a.awaitMoves(ctx, moves)
	out.Move = moves[0]
	return errors.Join(err, a.print(out, moveTable(out.Move)))
}

func rateTable(m adminapi.Move, dryRun bool) *cli.Table {
	column, rate := "RATE", "the source node's default"
	if dryRun {
		column = "WOULD HAVE THE RATE"
	}
	if m.BytesPerSecond != 0 {
		rate = units.FormatSize(int64(m.BytesPerSecond)) + "/s"
	}
	return cli.Row([]string{"NAMESPACE", "FROM", "TO", "STATE", column}, shardName(m.Namespace, m.Shard), m.From, m.To, m.State, rate)
}

// awaitMoves waits until the moves have ended, and updates them in place. It fails unless all of them are done.
func (a *adminCall) awaitMoves(ctx context.Context, moves []adminapi.Move) error {
	var latest atomic.Pointer[cli.Progress]
	latest.Store(new(cli.Progress))
	defer a.ShowProgress(ctx, func() cli.Progress { return *latest.Load() })()
	var failed []error
	for i := range moves {
		m, read := &moves[i], time.Now()
		for pause := time.Duration(0); !m.Ended(); pause = movePoll {
			progress := moveProgress(*m)
			if len(moves) > 1 {
				progress.Text = fmt.Sprintf("%s (%d of %d): %s", shardName(m.Namespace, m.Shard), i+1, len(moves), progress.Text)
			}
			latest.Store(&progress)
			if !retry.Sleep(ctx, pause) {
				return fmt.Errorf("the move continues in the background: see atoll ns moves: %w", ctx.Err())
			}
			call, cancel := a.withTimeout(ctx)
			now, exists, err := a.client.RefreshMove(call, *m)
			cancel()
			switch {
			case err == nil && (!exists || now.Revision != m.Revision):
				m.State, m.Error = "unknown", "the namespace was deleted, or another move was requested for it: see atoll ns moves --all"
			case err == nil:
				*m, read = now, time.Now()
			case time.Since(read) > moveUnreadableMax:
				return fmt.Errorf("the move continues, but its progress can't be read: see atoll ns moves: %w", err)
			}
		}
		if m.State != adminapi.MoveDone {
			failed = append(failed, moveError(*m))
		}
	}
	return errors.Join(failed...)
}

func moveError(m adminapi.Move) error {
	text := fmt.Sprintf("the move of %q to group %d has ended in the state %s", shardName(m.Namespace, m.Shard), m.To, m.State)
	if m.Error != "" {
		text += ": " + m.Error
	}
	return errors.New(text)
}

func moveProgress(m adminapi.Move) cli.Progress {
	p := cli.Progress{Text: m.State}
	if m.Progress != nil {
		p = cli.Progress{Text: m.Progress.Phase, Done: int64(min(m.Progress.BytesCopied, m.Progress.BytesExpected)), Total: int64(m.Progress.BytesExpected)}
	}
	if m.Delay != "" {
		p.Text += ", " + m.Delay
	}
	if m.Error != "" {
		p.Text += " (retrying: " + m.Error + ")"
	}
	return p
}

func moveTable(moves ...adminapi.Move) *cli.Table {
	t := &cli.Table{Header: []string{"NAMESPACE", "FROM", "TO", "STATE", "ATTEMPTS", "DETAIL"}}
	for _, m := range moves {
		var parts []string
		switch p := m.Progress; {
		case p != nil:
			parts = []string{fmt.Sprintf("%s: %s of about %s", p.Phase, units.FormatSize(int64(p.BytesCopied)), units.FormatSize(int64(p.BytesExpected))), m.Delay}
		case m.State == adminapi.MoveDone:
			parts = []string{fmt.Sprintf("took %v", m.ChangedAt.Sub(m.RequestedAt))}
		default:
			parts = []string{m.Delay}
		}
		if m.Split != nil {
			parts = slices.Insert(parts, 0, fmt.Sprintf("split into %d shards", len(m.Split.Children)))
		}
		if m.Error != "" && !m.Ended() {
			m.Error = "the last attempt was aborted: " + m.Error
		}
		detail := strings.Join(slices.DeleteFunc(append(parts, m.Error), func(part string) bool { return part == "" }), "; ")
		t.Add(shardName(m.Namespace, m.Shard), m.From, m.Targets(), m.State, m.Attempts, detail)
	}
	return t
}

// statusMovesMax bounds the queued moves that atoll status prints.
const statusMovesMax = 10

// currentMovesTable lists the running moves, and the first queued ones.
func currentMovesTable(moves []adminapi.Move) *cli.Table {
	var running, queued []adminapi.Move
	for _, m := range moves {
		if m.State == adminapi.MoveRunning {
			running = append(running, m)
		} else {
			queued = append(queued, m)
		}
	}
	t := moveTable(append(running, queued[:min(len(queued), statusMovesMax)]...)...)
	t.Header[0] = "MOVE"
	if more := len(queued) - statusMovesMax; more > 0 {
		t.Add(fmt.Sprintf("%d more", more), "", "", adminapi.MoveQueued, "", "atoll ns moves lists all")
	}
	return t
}

func nsMoves(p *cli.Program) *cobra.Command {
	var all bool
	c := adminCommand(p, "moves", "List the moves that are queued, running or have failed", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		var options []adminapi.Option
		if all {
			options = append(options, adminapi.AllMoves())
		}
		moves, err := a.client.Moves(ctx, options...)
		if err != nil {
			return err
		}
		return a.print(moves, moveTable(moves...))
	})
	c.Flags().BoolVar(&all, "all", false, "list each namespace's latest move, also if it is done or cancelled")
	return c
}

func nsAssign(p *cli.Program) *cobra.Command {
	var in adminapi.AssignNamespace
	var dryRun bool
	var shard uint64
	c := adminCommand(p, "assign NAME", "Choose the group whose copy of a namespace counts, after a disaster", cobra.ExactArgs(1), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			if in.To == 0 && !in.Children {
				return errors.New("--to is missing: give the id of the group whose copy to use; atoll status shows which group has the newest copy")
			}
			options := a.requestOptions()
			if dryRun {
				options = []adminapi.Option{adminapi.DryRun()}
			}
			out, err := a.client.AssignNamespace(ctx, args[0], in, append(options, adminapi.WithShard(shard))...)
			if err != nil {
				return err
			}
			a.warnLagging(out.Change)
			data, discarded := "its copy", ""
			if out.Empty {
				data = "no complete copy"
			}
			if out.DropAt != nil {
				discarded = fmt.Sprintf("groups %v, at %s", out.Discarded, units.FormatTime(*out.DropAt))
			}
			if dryRun {
				fmt.Fprintln(a.Stderr, "atoll: dry run: nothing was changed")
			}
			if in.Children {
				if discarded != "" {
					fmt.Fprintln(a.Stderr, "atoll: copies to drop:", discarded)
				}
				return a.print(out, childrenTable(out.Children, false))
			}
			return a.print(out, cli.Row([]string{"NAMESPACE", "GROUP", "DATA", "COPIES TO DROP"}, shardName(args[0], shard), out.Group, data, discarded))
		})
	c.Long = c.Short + `.

A group refuses a namespace whose data it lacks, which can happen after the metadata was restored from a backup, or
after a forced failover. atoll status then names the group with the newest complete copy.

No data is copied. The other groups' copies are dropped after the delete grace, and at least a day. If the group serves
the namespace already, that is all that happens.

If atoll status lists namespace_conflict, you have to choose the copy, and need --force. To take the namespace from a
group that serves it, suspend it first, and resume it afterwards.`
	addShardFlag(c.Flags(), &shard)
	c.Flags().Uint32Var(&in.To, "to", 0, "id of the group that is to own the namespace")
	c.Flags().BoolVar(&in.Children, "children", false, "instead of --to: use the shards that were created by splits after the metadata backup")
	c.Flags().BoolVar(&in.BeginEmpty, "begin-empty", false, "if the group has no complete copy, start the namespace without keys")
	c.Flags().BoolVar(&in.Force, "force", false, "go ahead although another group has, or may have, a newer copy")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "check the request and change nothing")
	return c
}
