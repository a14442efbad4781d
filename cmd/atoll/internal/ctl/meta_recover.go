package ctl

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// recoverWait is the least timeout of a recovery, which waits for all nodes.
const recoverWait = 90 * time.Second

func metaRecover(p *cli.Program) *cobra.Command {
	var in adminapi.RecoverMetadata
	c := untimedAdminCommand(p, "recover", "Continue from the newest metadata that any node has", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		ctx, cancel := context.WithTimeout(ctx, max(a.Duration("timeout"), recoverWait))
		defer cancel()
		out, err := a.client.RecoverMetadata(ctx, in)
		if err != nil {
			return a.addAdvice(err)
		}
		for _, note := range out.Notes {
			fmt.Fprintf(p.Stderr, "atoll: %s\n", note)
		}
		for _, loss := range out.Losses {
			fmt.Fprintf(p.Stderr, "atoll: lost: %s\n", loss)
		}
		if len(out.Absent) > 0 {
			fmt.Fprintf(p.Stderr, "atoll: these nodes didn't answer: %s\n", strings.Join(out.Absent, ", "))
		}
		if err := a.print(out, cli.Row([]string{"FROM", "ITS REVISION", "NEW REVISION"}, out.From, out.FromRevision, out.Revision)); err != nil {
			return err
		}
		isIncomplete := len(out.Losses)+len(out.Absent) > 0
		switch {
		case in.DryRun && isIncomplete: // The dry run itself has left nothing out, and scripts rely on its exit code 0.
			fmt.Fprintln(p.Stderr, "atoll: this was a dry run, and nothing was changed; the recovery would be incomplete, and exit with 5: see the lines above")
		case in.DryRun:
			fmt.Fprintln(p.Stderr, "atoll: this was a dry run, and nothing was changed")
		case isIncomplete:
			return fmt.Errorf("the metadata is recovered, but %w: see the lines above", cli.ErrIncomplete)
		}
		return nil
	})
	c.Long = c.Short + `.

Use this when atoll status reports metadata_outdated: the metadata service has started from an older disk, and some node
still has what it lost. Start all nodes first. None needs a restart afterwards.

The original branch of the metadata is continued. Tokens that the service has revoked since stay revoked. Its other changes
are undone and listed, and the exit code is then 5. To keep those instead, give --from-node service. If it is unknown which
branch is the original, the command refuses, and lists the branches to choose from.`
	c.Flags().StringVar(&in.From, "from-node", "", "continue the branch that this node has, or \"service\" for that of the running service (default: the original branch)")
	c.Flags().BoolVar(&in.AcceptLoss, "accept-loss", false, "go on without nodes that don't answer, although they may have the newest metadata or data")
	c.Flags().BoolVar(&in.DryRun, "dry-run", false, "change nothing, and show what would happen")
	return c
}
