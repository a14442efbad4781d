package ctl

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func regionPromote(p *cli.Program) *cobra.Command {
	var in adminapi.PromoteRegion
	short := "Make a standby region active after the loss of the active one"
	c := untimedAdminCommand(p, "promote [NAME]", short, cobra.MaximumNArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
		ctx, cancel := context.WithTimeout(ctx, max(a.Duration("timeout"), recoverWait))
		defer cancel()
		if len(args) > 0 {
			in.Region = args[0]
		}
		out, err := a.client.PromoteRegion(ctx, in)
		if errors.Is(err, adminapi.ErrMaybe) && !in.DryRun {
			fmt.Fprintln(p.Stderr, "atoll: the promotion was interrupted: to finish it, repeat the command against any metadata node of the region")
		}
		if cli.HasCode(err, adminapi.CodeUnauthorized) {
			return fmt.Errorf("%w; if a rotation has not reached this region, give the former admin token. "+
				"After the promotion, atoll token recover on a metadata node's machine creates a new one", a.addAdvice(err))
		}
		if err != nil {
			return a.addAdvice(err)
		}
		if err := a.printRegionPromotion(out); err != nil {
			return err
		}
		return a.concludeRegionPromotion(out, in.DryRun)
	})
	c.Long = short + `.

Point --admin-addr at a metadata node of the standby region, and give an admin token. A majority of that region's metadata
nodes must be running. If NAME is given, it must be their region.

Each group loses the writes after the time that --dry-run shows. If the other region is only cut off, both take writes until
they have contact again. While it answers, the command is refused: use atoll region switch.

The command returns when the groups take writes. The exit code is 5 if some group doesn't, if a node of the other region
answers with newer writes, or if more may be missing than those last writes. If the command is interrupted, repeat it.`
	c.Flags().BoolVar(&in.AcceptLoss, "accept-loss", false, "accept the loss of the writes that have not reached this region")
	c.Flags().BoolVar(&in.DryRun, "dry-run", false, "change nothing, and show the time that each group has reached")
	return c
}

func (a *adminCall) printRegionPromotion(out adminapi.RegionPromotion) error {
	table := &cli.Table{Header: []string{"GROUP", "PRIMARY", "HAS WRITES UP TO"}}
	for _, g := range out.Groups {
		reached := ""
		if g.ReachedAt != nil {
			reached = g.ReachedAt.UTC().Format("2006-01-02T15:04:05.000Z07:00")
		}
		table.Add(g.ID, g.Primary, reached)
	}
	if err := a.print(out, table); err != nil {
		return err
	}
	fmt.Fprintf(a.Stderr, "atoll: the metadata continues from revision %d of node %s\n", out.FromRevision, out.From)
	for _, note := range out.Notes {
		fmt.Fprintf(a.Stderr, "atoll: %s\n", note)
	}
	for _, loss := range out.Losses {
		fmt.Fprintf(a.Stderr, "atoll: missing: %s\n", loss)
	}
	for _, g := range out.Groups {
		if g.Problem != "" {
			fmt.Fprintf(a.Stderr, "atoll: group %d %s\n", g.ID, g.Problem)
		}
	}
	return nil
}

func (a *adminCall) concludeRegionPromotion(out adminapi.RegionPromotion, dryRun bool) error {
	if out.Repeated {
		fmt.Fprintf(a.Stderr, "atoll: region %s was already promoted at %s\n", out.Region, units.FormatTime(out.At))
	}
	hasProblem := func(g adminapi.PromotedGroup) bool { return g.Problem != "" }
	switch {
	case out.Refusal != "":
		return fmt.Errorf("the promotion would be refused: %s", out.Refusal)
	case dryRun:
		fmt.Fprintln(a.Stderr, "atoll: this was a dry run, and nothing was changed")
	case len(out.Losses) > 0 || slices.ContainsFunc(out.Groups, hasProblem):
		return fmt.Errorf("region %s is active, but %w: see the lines above", out.Region, cli.ErrIncomplete)
	default:
		fmt.Fprintf(a.Stderr, "atoll: region %s is active, and all groups take writes\n", out.Region)
	}
	return nil
}
