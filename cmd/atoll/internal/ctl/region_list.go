package ctl

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func regionList(p *cli.Program) *cobra.Command {
	c := adminCommand(p, "list", "List the regions, and how far each standby is behind", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		list, err := a.client.Regions(ctx)
		if err != nil {
			return err
		}
		if a.StructuredOutput() {
			return a.print(list, nil)
		}
		return a.printTables(regionTables(list)...)
	})
	c.Long = c.Short + `.

A region has every write that is older than its LAG, so a promotion would lose at most that much. A group has the lag
of its most current node in the region, and a region has the highest lag of any group.`
	return c
}

// regionTables shows the regions, each group's copies outside the active region, and the switch in progress.
func regionTables(list adminapi.RegionList) []*cli.Table {
	regions := &cli.Table{Header: []string{"REGION", "ROLE", "METADATA NODES", "DATA NODES", "LAG"}}
	copies := &cli.Table{Header: []string{"STANDBY", "GROUP", "NODES", "STATE", "LAG"}}
	for _, r := range list.Regions {
		lag := ""
		if r.Role != adminapi.RegionActive {
			lag = lagText(r.LagMs)
			for _, g := range r.Groups {
				copies.Add(r.Name, g.ID, g.Nodes, g.State, lagText(g.LagMs))
			}
		}
		regions.Add(r.Name, r.Role, liveCountText(r.MetadataNodes, r.SilentNodes), liveCountText(r.DataNodes, r.SilentNodes), lag)
	}
	tables := []*cli.Table{regions}
	if len(copies.Rows) > 0 {
		tables = append(tables, copies)
	}
	if s := list.Switch; s != nil {
		target := s.Target
		if s.Aborting {
			target += " (aborting)"
		}
		switched := fmt.Sprintf("%d of %d", s.SwitchedGroups, s.Groups)
		tables = append(tables, cli.Row([]string{"SWITCH TO", "BEGUN", "GROUPS SWITCHED", "WAITS FOR"}, target, s.BegunAt, switched, s.WaitsFor))
	}
	return tables
}

func liveCountText(nodes, silent []string) string {
	live := slices.DeleteFunc(slices.Clone(nodes), func(id string) bool { return slices.Contains(silent, id) })
	return fmt.Sprintf("%d of %d live", len(live), len(nodes))
}

// lagText formats a lag in seconds.
func lagText(ms *int64) string {
	if ms == nil {
		return "unknown"
	}
	return fmt.Sprintf("%.1fs", float64(*ms)/1000)
}

// regionalCause returns why a metadata node has no leader, if that may be the loss of another region, and otherwise "".
func regionalCause(err error) string { return noLeaderField(err, adminapi.LocationRegion) }

// noLeaderField returns the message at a location in the refusal of a metadata node that has no leader, or "" if there is none.
func noLeaderField(err error, location string) string {
	refusal, ok := errors.AsType[*adminapi.Problem](err)
	if !ok || refusal.Code() != adminapi.CodeNoLeader {
		return ""
	}
	for _, field := range refusal.Errors {
		if field.Location == location {
			return field.Message
		}
	}
	return ""
}
