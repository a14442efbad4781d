package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	switchPoll = 200 * time.Millisecond
	// switchStallMax is how long the command waits for a switch that doesn't advance, unless --timeout is longer.
	switchStallMax = time.Minute
	// switchQuietMax is how long a step may take before the command says why. Shorter obstacles are normal, as after a change of the leader.
	switchQuietMax = 5 * time.Second
)

// switchRequest is one run of "atoll region switch".
type switchRequest struct {
	target                string
	abort, dryRun, noWait bool
}

func regionSwitch(p *cli.Program) *cobra.Command {
	var request switchRequest
	c := untimedAdminCommand(p, "switch REGION", "Make a standby region the active one, without losing a write", cobra.ExactArgs(1), nil,
		func(ctx context.Context, a *adminCall, args []string) error {
			request.target = args[0]
			return a.addAdvice(request.run(ctx, a))
		})
	c.Long = c.Short + `.

Both regions must be running. REGION needs min-insync current nodes in every group, and a majority of its metadata nodes.
Each group's writes pause for a moment, and replicated writes wait for both regions until the switch has ended.

The cluster carries out the switch even if this command is interrupted; repeat the command to follow it again. The command
fails if the switch hasn't advanced for a minute, or for --timeout if that is longer.`
	c.Flags().BoolVar(&request.abort, "abort", false, "reverse the switch to REGION, which must not have ended; this loses no write either")
	c.Flags().BoolVar(&request.dryRun, "dry-run", false, "check the request, and change nothing")
	c.Flags().BoolVar(&request.noWait, "no-wait", false, "return once the request is recorded; atoll region list shows the progress")
	return c
}

func (r switchRequest) run(ctx context.Context, a *adminCall) error {
	send := a.client.SwitchRegion
	if r.abort {
		send = a.client.AbortRegionSwitch
	}
	option := cli.WithNewKey()
	if r.dryRun {
		option = adminapi.DryRun()
	}
	begun, err := callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.RegionSwitchReply, error) { return send(ctx, r.target, option) })
	if err != nil {
		return err
	}
	for _, warning := range begun.Warnings {
		fmt.Fprintf(a.Stderr, "atoll: %s\n", warning)
	}
	destination := r.target
	if r.abort {
		destination = begun.Active
	} else if begun.Active == r.target {
		fmt.Fprintf(a.Stderr, "atoll: region %s is active already\n", r.target)
	}
	if r.dryRun || r.noWait {
		return a.print(begun, cli.Row([]string{"ACTIVE", "ACTIVE AFTERWARDS"}, begun.Active, destination))
	}
	list, err := r.await(ctx, a)
	if err != nil {
		return err
	}
	if list.Active != destination {
		return fmt.Errorf("region %s is active instead of %s, because of another request: see atoll audit", list.Active, destination)
	}
	if a.StructuredOutput() {
		return a.print(list, nil)
	}
	return a.printTables(regionTables(list)...)
}

// await prints the progress until the switch has ended. It ignores transient errors, since the metadata leader changes on the way.
func (r switchRequest) await(ctx context.Context, a *adminCall) (adminapi.RegionList, error) {
	stallMax := max(switchStallMax, a.Duration("timeout"))
	progress := switchProgress{out: a.Stderr, advancedAt: time.Now()}
	for {
		list, err := callWithTimeout(ctx, a, a.client.Regions)
		problem, answered := errors.AsType[*adminapi.Problem](err)
		switch {
		case answered && !isTransient(problem):
			return list, fmt.Errorf("the switch goes on, but its progress can't be read: %w", err)
		case err != nil:
		case list.Switch == nil || list.Switch.Target != r.target:
			return list, nil
		default:
			progress.show(list.Switch)
		}
		if time.Since(progress.advancedAt) < stallMax && retry.Sleep(ctx, switchPoll) {
			continue
		}
		if err != nil {
			return list, fmt.Errorf("the switch may still be in progress: see atoll region list; last error: %w", err)
		}
		advice := "or add --abort to reverse it"
		if r.abort {
			advice = "or leave out --abort to complete the switch instead"
		}
		return list, fmt.Errorf("the switch is still in progress: %s; repeat the command to keep waiting, %s", list.Switch.WaitsFor, advice)
	}
}

type switchStep struct{ name, description string }

var switchSteps = []switchStep{
	{adminapi.SwitchStepInSync, "adding nodes to the in-sync sets"},
	{adminapi.SwitchStepPrimaries, "moving the primaries"},
	{adminapi.SwitchStepVoters, "moving the metadata service"},
	{adminapi.SwitchStepFinish, "making the other region a standby"},
}

// switchProgress prints each step of a switch once, and the reasons for delays.
type switchProgress struct {
	out        io.Writer
	steps      int // The number of steps that are printed.
	switched   int // The highest number of switched groups so far.
	reason     string
	advancedAt time.Time
	printedAt  time.Time
}

func (p *switchProgress) show(s *adminapi.RegionSwitch) {
	current := slices.IndexFunc(switchSteps, func(step switchStep) bool { return step.name == s.Step })
	for ; p.steps <= current; p.steps++ {
		fmt.Fprintf(p.out, "atoll: %s\n", switchSteps[p.steps].description)
		p.advancedAt = time.Now()
		p.printedAt = time.Now()
	}
	if s.SwitchedGroups > p.switched {
		p.switched = s.SwitchedGroups
		p.advancedAt = time.Now()
	}
	if s.WaitsFor != p.reason && time.Since(p.printedAt) > switchQuietMax {
		fmt.Fprintf(p.out, "atoll: waiting, because %s\n", s.WaitsFor)
		p.reason = s.WaitsFor
		p.printedAt = time.Now()
	}
}
