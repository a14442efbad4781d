package ctl

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/admin/shardcheck"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// reshardFlags are the flags of "atoll ns reshard".
type reshardFlags struct {
	in                     adminapi.ReshardNamespace
	groups                 []uint
	rate                   string
	noWait, dryRun, cancel bool
}

func nsReshard(p *cli.Program) *cobra.Command {
	var f reshardFlags
	c := untimedAdminCommand(p, "reshard NAME", "Split a namespace into more shards while clients use it", cobra.ExactArgs(1), nil,
		func(ctx context.Context, a *adminCall, args []string) error { return a.reshard(ctx, args[0], f) })
	c.Long = c.Short + `.

The new shards are spread over the groups by room. Each split copies one shard in the background, and its clients then
see one short pause. Shards are never merged.

After the first split, transactions, scripts and most commands with several keys need them in one hash slot, and the
namespace can't have search indexes. The first split therefore needs a confirmation. --dry-run lists the recent commands
that would have been refused, with their clients, and says how long the nodes have watched.

The command waits, and fails unless all splits are done. They continue if it is interrupted: ns moves shows their
progress. --rate without --shards changes the rate of a running reshard, and doesn't wait.`
	c.Flags().Uint32Var(&f.in.Shards, "shards", 0, "number of shards to end with")
	config.SetBounds(c.Flags(), "shards", "1", "256")
	c.Flags().UintSliceVar(&f.groups, "groups", nil, "ids of the groups that may receive new shards, such as 2,3 (default: all)")
	c.Flags().StringVar(&f.rate, "rate", "", "most bytes that each split copies per second, such as 20MiB; at least 64KiB, or 0 for the source node's default")
	c.Flags().BoolVar(&f.in.Force, "force", false, "accept groups with fewer in-sync members than the source's min-insync")
	c.Flags().BoolVarP(&f.in.Confirm, "yes", "y", false, "skip the confirmation of the first split")
	c.Flags().BoolVar(&f.noWait, "no-wait", false, "return once the reshard has begun")
	c.Flags().BoolVar(&f.dryRun, "dry-run", false, "print the plan and change nothing")
	c.Flags().BoolVar(&f.cancel, "cancel", false, "cancel the reshard, or dismiss a failed one; the splits that are done stay")
	return c
}

// parse checks the flags, and completes f.in.
func (f *reshardFlags) parse() error {
	switch plans := f.in.Shards != 0 || f.groups != nil || f.in.Force; {
	case f.cancel && (plans || f.rate != "" || f.noWait):
		return errors.New("--cancel can't be combined with --shards, --groups, --rate, --force or --no-wait")
	case !f.cancel && f.in.Shards == 0 && (plans || f.rate == ""):
		return errors.New("--shards is missing: give the number of shards to end with")
	}
	for _, g := range f.groups {
		if g == 0 || g > math.MaxInt32 {
			return fmt.Errorf("--groups has %d: a group's id is between 1 and %d", g, math.MaxInt32)
		}
		f.in.Groups = append(f.in.Groups, uint32(g))
	}
	if f.rate != "" {
		rate, err := units.ParseSize(f.rate)
		if err != nil {
			return fmt.Errorf("--rate: %w", err)
		}
		f.in.BytesPerSecond = uint64(rate)
	}
	return nil
}

func (a *adminCall) reshard(ctx context.Context, name string, f reshardFlags) error {
	if err := f.parse(); err != nil {
		return err
	}
	send := func(options ...adminapi.Option) (adminapi.ReshardReply, error) {
		return callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.ReshardReply, error) {
			switch {
			case f.cancel:
				return a.client.CancelReshard(ctx, name, options...)
			case f.in.Shards == 0:
				return a.client.UpdateReshard(ctx, name, adminapi.UpdateMove{BytesPerSecond: f.in.BytesPerSecond}, options...)
			}
			return a.client.ReshardNamespace(ctx, name, f.in, options...)
		})
	}
	out, err := send(adminapi.DryRun())
	if err != nil {
		return err
	}
	a.warnFirstSplit(out.Refused)
	switch {
	case f.dryRun && out.Plan != nil:
		return a.print(out, childrenTable(out.Plan, true))
	case f.dryRun:
		fmt.Fprintln(a.Stderr, "atoll: dry run: nothing was changed")
		return a.print(out, reshardTable(out.Reshard))
	case out.Refused != nil && !f.in.Confirm:
		terminal := a.Terminal()
		if terminal == nil {
			return errors.New("nothing was changed: pass --yes, since there is no terminal to confirm on")
		}
		if err := a.Confirm(terminal, fmt.Sprintf("Split %q? This can't be undone.", name)); err != nil {
			return err
		}
		f.in.Confirm = true
	}
	switch out, err = send(a.requestOptions()...); {
	case errors.Is(err, adminapi.ErrMaybe):
		return fmt.Errorf("%w: see atoll ns show %s", err, name)
	case err != nil:
		return err
	case f.in.Shards != 0 && !f.noWait:
		err = a.awaitReshard(ctx, &out.Reshard)
	}
	return errors.Join(err, a.print(out, reshardTable(out.Reshard)))
}

func (a *adminCall) warnFirstSplit(r *adminapi.RefusedCount) {
	if r == nil {
		return
	}
	for _, line := range shardcheck.Describe(r) {
		fmt.Fprintln(a.Stderr, "atoll:", line)
	}
}

// awaitReshard waits until a reshard has ended, and updates it in place. It fails unless the reshard is done.
func (a *adminCall) awaitReshard(ctx context.Context, r *adminapi.Reshard) error {
	var latest atomic.Pointer[cli.Progress]
	latest.Store(new(cli.Progress))
	defer a.ShowProgress(ctx, func() cli.Progress { return *latest.Load() })()
	for read := time.Now(); r.State == adminapi.MoveRunning; {
		progress := cli.Progress{Text: r.State}
		if len(r.Splits) > 0 {
			progress = moveProgress(r.Splits[max(slices.IndexFunc(r.Splits, func(m adminapi.Move) bool { return m.State == adminapi.MoveRunning }), 0)])
		}
		progress.Text = fmt.Sprintf("%d of %d shards: %s", r.Shards, r.To, progress.Text)
		latest.Store(&progress)
		if !retry.Sleep(ctx, movePoll) {
			return fmt.Errorf("the reshard continues in the background: see atoll ns moves: %w", ctx.Err())
		}
		now, err := callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.Reshard, error) { return a.client.ReshardStatus(ctx, r.Namespace) })
		switch p, refused := errors.AsType[*adminapi.Problem](err); {
		case refused && p.Code() == adminapi.CodeNotFound, err == nil && now.Revision != r.Revision:
			r.State, r.Error = "unknown", "the namespace was renamed or deleted, or another reshard was requested for it: see atoll ns moves"
		case err == nil:
			*r, read = now, time.Now()
		case time.Since(read) > moveUnreadableMax:
			return fmt.Errorf("the reshard continues, but its progress can't be read: see atoll ns moves: %w", err)
		}
	}
	switch {
	case r.State == adminapi.MoveDone:
		return nil
	case r.Error != "":
		return fmt.Errorf("the reshard of %q is in the state %s: %s", r.Namespace, r.State, r.Error)
	}
	return fmt.Errorf("the reshard of %q was %s", r.Namespace, r.State)
}

func reshardTable(r adminapi.Reshard) *cli.Table {
	detail := r.Error
	if r.State == adminapi.MoveDone {
		detail = fmt.Sprintf("took %v, with pauses of up to %dms", r.ChangedAt.Sub(r.RequestedAt), r.PauseMs)
	} else if r.State == adminapi.MoveRunning && r.BytesPerSecond != 0 {
		detail = "at up to " + units.FormatSize(int64(r.BytesPerSecond)) + "/s"
	}
	return cli.Row([]string{"NAMESPACE", "SHARDS", "REQUESTED", "STATE", "DETAIL"}, r.Namespace, r.Shards, r.To, r.State, detail)
}

func childrenTable(children []adminapi.ChildShard, sizes bool) *cli.Table {
	t := &cli.Table{Header: []string{"SHARD", "SLOTS", "GROUP"}}
	if sizes {
		t.Header = append(t.Header, "ESTIMATED BYTES")
	}
	for _, c := range children {
		row := []any{c.ID, fmt.Sprintf("%d-%d", c.FirstSlot, c.LastSlot), c.Group, cli.ByteSize(c.Bytes)}
		if c.ID == 0 {
			row[0] = "new"
		}
		t.Add(row[:len(t.Header)]...)
	}
	return t
}
