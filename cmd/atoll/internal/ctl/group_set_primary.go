package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// switchoverPoll is the interval at which a command polls for the end of a switchover.
const switchoverPoll = 50 * time.Millisecond

func groupSetPrimary(p *cli.Program) *cobra.Command {
	var in adminapi.Promote
	var dryRun bool
	c := adminCommand(p, "set-primary [[GROUP] NODE]", "Make a replica the primary", cobra.MaximumNArgs(2), nil,
		func(ctx context.Context, a *adminCall, args []string) error {
			group, target, err := a.resolveNewPrimary(ctx, args)
			if err != nil {
				return err
			}
			in.Target = target
			if dryRun {
				return a.printPrimaryChangePlan(ctx, group, in)
			}
			begun, err := a.client.Promote(ctx, group, in, cli.WithNewKey())
			if err != nil {
				return err
			}
			if in.AcceptLoss {
				fmt.Fprintf(a.Stderr, "atoll: the number of lost writes is unknown: %s. atoll lost list shows the lost writes once those nodes have rejoined\n",
					missingEntriesText(begun.Group.Primary, begun.LostEntries))
			}
			g, err := a.awaitSwitchover(ctx, begun)
			if err != nil {
				return err
			}
			a.warnLostEntries(ctx, g)
			return a.print(g, groupTable(g))
		})
	c.Aliases = []string{"promote"} // Its name until 0.4.0.
	c.Long = c.Short + `.

Without NODE, the best replica is chosen: a live one that has every write whose durability was guaranteed. This also
works if the primary's process is gone. If no in-sync replica can take over, or the primary is unreachable and may
still serve clients, --accept-loss forces a failover to the most up-to-date live replica.

A node is rejected if a live node is further ahead, or if an unreachable replica may be. The error names that node and
the writes at risk. --insist makes the node the primary anyway.`
	c.Flags().BoolVar(&in.AcceptLoss, "accept-loss", false, "don't wait for the primary, which may be down; writes that the node has not received are lost")
	c.Flags().BoolVar(&in.Insist, "insist", false, "with --accept-loss: go ahead even if a live node or an unreachable replica may be further ahead, and lose those writes")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "check the request, print the node that would become the primary, and change nothing")
	return c
}

func (a *adminCall) printPrimaryChangePlan(ctx context.Context, group uint32, in adminapi.Promote) error {
	plan, err := a.client.Promote(ctx, group, in, adminapi.DryRun())
	if err != nil {
		return err
	}
	if plan.LostUnknown {
		fmt.Fprintf(a.Stderr, "atoll: writes may be lost: %s\n", missingEntriesText(plan.Target, plan.LostEntries))
	}
	return a.print(plan, cli.Row([]string{"GROUP", "FROM", "TO"}, group, plan.Group.Primary, plan.Target))
}

// missingEntriesText says what the target of a forced failover lacks. The count comes from the other nodes' last reports,
// so it is a lower bound.
func missingEntriesText(target string, entries uint64) string {
	if entries == 0 {
		return target + " has every log entry that other nodes have reported, but they may have written more since their last reports"
	}
	return fmt.Sprintf("%s lacks at least %d log entries that other nodes have written", target, entries)
}

// warnLostEntries warns if the former primary has log entries that the new primary lacks. It ignores errors,
// since "atoll group status" shows the same information.
func (a *adminCall) warnLostEntries(ctx context.Context, g adminapi.Group) {
	s, err := a.client.Group(ctx, g.ID)
	if f := s.LastFailover; err == nil && f != nil && f.Epoch == g.Epoch && f.LostEntries > 0 {
		fmt.Fprintf(a.Stderr, "atoll: %s lacks at least %d entries that only %s has: these are async or local writes, and atoll lost list shows them once that node is back\n", f.To, f.LostEntries, f.From)
	}
}

// resolveNewPrimary resolves the arguments of "atoll group set-primary". An empty target lets the metadata service choose the
// new primary.
func (a *adminCall) resolveNewPrimary(ctx context.Context, args []string) (group uint32, target string, err error) {
	if len(args) == 2 {
		group, err = groupID(args)
		return group, args[1], err
	}
	list, err := a.client.Nodes(ctx)
	if err != nil {
		return 0, "", err
	}
	if len(args) == 1 {
		i := slices.IndexFunc(list.Nodes, func(n adminapi.Node) bool { return n.ID == args[0] })
		if i >= 0 {
			return list.Nodes[i].Group, args[0], nil
		}
		if group, err = groupID(args); err != nil {
			return 0, "", fmt.Errorf("node %q was not found: see atoll node list", args[0])
		}
		return group, "", nil
	}
	for i, n := range list.Nodes {
		if i > 0 && n.Group != group {
			return 0, "", errors.New("the cluster has several groups: give a group id from atoll group list")
		}
		group = n.Group
	}
	return group, "", nil
}

// mostUpToDateReplica returns the group's live, serving replica with the longest log. Entries that are written but not
// yet applied count, since a new primary applies all of them.
func mostUpToDateReplica(nodes []adminapi.Node, group uint32) (adminapi.Node, error) {
	candidates := slices.DeleteFunc(slices.Clone(nodes), func(n adminapi.Node) bool {
		return n.Group != group || n.Role != "replica" || !n.Live || n.Report == nil || n.Report.State != "serving"
	})
	if len(candidates) == 0 {
		return adminapi.Node{}, fmt.Errorf("group %d has no replica that is live and serving", group)
	}
	if slices.ContainsFunc(candidates, func(n adminapi.Node) bool { return !n.Standby }) { // A standby is the last resort.
		candidates = slices.DeleteFunc(candidates, func(n adminapi.Node) bool { return n.Standby })
	}
	return slices.MaxFunc(candidates, func(x, y adminapi.Node) int {
		a, b := x.Report, y.Report
		return cmp.Or(cmp.Compare(a.Written.Epoch, b.Written.Epoch), cmp.Compare(a.Written.Index, b.Written.Index), cmp.Compare(a.AppliedIndex, b.AppliedIndex))
	}), nil
}

// awaitSwitchover polls until a switchover has ended. Transient errors are ignored, since the switchover continues while
// the metadata service is unavailable or busy.
func (a *adminCall) awaitSwitchover(ctx context.Context, begun adminapi.PromoteReply) (adminapi.Group, error) {
	g := begun.Group
	target := g.Primary
	var err error
	for g.Promotion != nil {
		target = g.Promotion.Target
		if !retry.Sleep(ctx, switchoverPoll) {
			if err != nil && !errors.Is(err, context.DeadlineExceeded) {
				return g, fmt.Errorf("the switchover to %s may still be in progress: see atoll group status; last error: %w", target, err)
			}
			return g, fmt.Errorf("the switchover to %s is still in progress: see atoll group status", target)
		}
		var list adminapi.GroupList
		list, err = a.client.Groups(ctx)
		if p, ok := errors.AsType[*adminapi.Problem](err); ok && !isTransient(p) {
			return g, fmt.Errorf("the status of the switchover to %s can't be read: %w", target, err)
		}
		for _, found := range list.Groups {
			if found.ID == begun.Group.ID {
				g = found
			}
		}
	}
	if g.Primary != target {
		return g, a.givenUpError(ctx, g, target)
	}
	return g, nil
}

// givenUpError describes a switchover that has ended without its target as the primary.
func (a *adminCall) givenUpError(ctx context.Context, g adminapi.Group, target string) error {
	status, err := a.client.Group(ctx, g.ID)
	if err != nil {
		return fmt.Errorf("the switchover to %s was given up: see atoll group status", target)
	}
	why := ""
	if status.LastFailover != nil && status.LastFailover.Failed != "" {
		why = ", since " + status.LastFailover.Failed
	}
	if status.Stuck != "" {
		return fmt.Errorf("the switchover to %s was given up%s\nthe group still waits for a primary: %s", target, why, status.Stuck)
	}
	return fmt.Errorf("the switchover to %s was given up%s: %s is still the primary, and nothing is lost", target, why, g.Primary)
}

// isTransient reports whether an error means only that the metadata service is unavailable or busy.
func isTransient(p *adminapi.Problem) bool {
	return p.Status >= http.StatusInternalServerError || p.Status == http.StatusTooManyRequests
}
