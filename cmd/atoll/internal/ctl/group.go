package ctl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// GroupCommand builds the "atoll group" command.
func GroupCommand(p *cli.Program) *cobra.Command {
	list := adminCommand(p, "list", "List the groups", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		list, err := a.client.Groups(ctx)
		if err != nil {
			return err
		}
		return a.print(list.Groups, groupTable(list.Groups...))
	})
	return cli.Group("group", "Manage replication groups, and change their primaries",
		list, groupStatus(p), groupSetPrimary(p), groupUpdate(p), groupCreate(p), groupEvacuate(p), groupRemove(p))
}

// newGroupTable returns an empty table whose released headers are replaced on a terminal by the manual's terms.
func newGroupTable(header ...string) *cli.Table {
	return &cli.Table{Header: header, TerminalHeaders: map[string]string{"PROMOTING": "SWITCHING TO", "LAST FAILOVER": "LAST CHANGE"}}
}

func groupTable(list ...adminapi.Group) *cli.Table {
	t := newGroupTable("GROUP", "PRIMARY", "REPLICAS", "EPOCH", "PROMOTING")
	placed := slices.ContainsFunc(list, func(g adminapi.Group) bool { return g.ID > 1 || g.Draining || len(g.Labels) > 0 })
	if placed {
		t.Header, t.TerminalColumns = append(t.Header, "EVACUATING", "LABELS"), 2
	}
	for _, g := range list {
		row := []any{g.ID, g.Primary, replicasCell(g), g.Epoch, switchoverTarget(g)}
		if placed {
			row = append(row, g.Draining, labelsText(g.Labels))
		}
		t.Add(row...)
	}
	return t
}

// replicasCell lists a group's replicas. A terminal shows the standbys apart from the others.
func replicasCell(g adminapi.Group) cli.Cell {
	cell := cli.CellOf(g.Replicas)
	if len(g.Standbys) > 0 {
		active := slices.DeleteFunc(slices.Clone(g.Replicas), func(id string) bool { return slices.Contains(g.Standbys, id) })
		cell.Terminal = strings.TrimSpace(cli.JoinCells(active, " (standby: ", g.Standbys, ")").Terminal)
	}
	return cell
}

// switchoverTarget returns the target of a group's pending switchover, or "".
func switchoverTarget(g adminapi.Group) string {
	if g.Promotion == nil {
		return ""
	}
	return g.Promotion.Target
}

// failoverTable shows each group's primary, its number of live in-sync members, and whether failover is automatic.
func failoverTable(list []adminapi.Group, nodes []adminapi.Node) *cli.Table {
	t := &cli.Table{Header: []string{"GROUP", "PRIMARY", "REPLICAS", "IN SYNC", "FAILOVER"}}
	for _, g := range list {
		inSync := 0
		for _, n := range nodes {
			if n.Live && slices.Contains(g.InSync, n.ID) {
				inSync++
			}
		}
		t.Add(g.ID, g.Primary, replicasCell(g), inSync, g.Failover)
	}
	return t
}

func groupStatus(p *cli.Program) *cobra.Command {
	c := adminCommand(p, "status [ID]", "Show each group's primary, in-sync members and last change of primary", cobra.MaximumNArgs(1), nil,
		func(ctx context.Context, a *adminCall, args []string) error {
			only, err := groupID(args)
			if err != nil {
				return err
			}
			var ids []uint32
			if len(args) > 0 {
				ids = append(ids, only)
			} else {
				list, err := a.client.Groups(ctx)
				if err != nil {
					return err
				}
				for _, g := range list.Groups {
					ids = append(ids, g.ID)
				}
			}
			all := []adminapi.GroupStatus{}
			for _, id := range ids {
				s, err := a.client.Group(ctx, id)
				if err != nil {
					return err
				}
				all = append(all, s)
			}
			if err := a.warnLostWrites(ctx); err != nil {
				return err
			}
			return a.printGroups(all)
		})
	c.Long = c.Short + `.

IN SYNC marks the members that replicated and durable writes wait for. Only they can become the primary. An
unreachable ("silent") member shows as "no", even while min-insync keeps it in the set. BEHIND is a member's
replication lag in entries, bytes and time. LOST ENTRIES is "unknown" unless the former primary could report where its
log ended.`
	return c
}

// groupID reads the number of a group, if one is given.
func groupID(args []string) (uint32, error) {
	if len(args) == 0 {
		return 0, nil
	}
	id, err := strconv.ParseUint(args[0], 10, 32)
	if err != nil {
		return 0, fmt.Errorf("%q is not a valid group id: expected a number", args[0])
	}
	return uint32(id), nil
}

func (a *adminCall) printGroups(all []adminapi.GroupStatus) error {
	if a.StructuredOutput() {
		return a.print(all, nil)
	}
	for i, g := range all {
		if i > 0 {
			fmt.Fprintln(a.Stdout)
		}
		tables := []*cli.Table{leaderTable(g), memberTable(g.Members)}
		if g.LastFailover != nil {
			tables = append(tables, lastFailoverTable(*g.LastFailover))
		}
		if err := a.printTables(tables...); err != nil {
			return err
		}
		if g.Stuck != "" {
			fmt.Fprintf(a.Stderr, "atoll: group %d has no reachable primary, and can't fail over automatically: %s\n", g.ID, g.Stuck)
		}
	}
	return nil
}

func leaderTable(g adminapi.GroupStatus) *cli.Table {
	t := newGroupTable("GROUP", "PRIMARY", "SINCE", "EPOCH", "MIN IN SYNC", "FAILOVER", "PROMOTING")
	failover := g.Failover
	if g.Failover == adminapi.FailoverOn {
		failover += " after " + (time.Duration(g.FailoverAfterMs) * time.Millisecond).String()
	}
	if g.PendingFailoverAfterMs != 0 {
		failover += ", lowering to " + (time.Duration(g.PendingFailoverAfterMs) * time.Millisecond).String()
	}
	if len(g.WaitsFor) > 0 {
		failover += ": waits for " + strings.Join(g.WaitsFor, ", ")
	}
	t.Add(g.ID, g.Primary, timeOr(g.PrimarySince, ""), g.Epoch, g.MinInSync, failover, switchoverTarget(g.Group))
	return t
}

func memberTable(list []adminapi.GroupMember) *cli.Table {
	t := &cli.Table{Header: []string{"NODE", "ROLE", "STATE", "IN SYNC", "BEHIND", "NOTE"}}
	for _, m := range list {
		t.Add(m.ID, m.Role, m.State, inSyncText(m), behindText(m), noteText(m))
	}
	return t
}

// inSyncText formats whether a group member is in sync. A member that is unreachable or has restarted gets "no", even
// if the in-sync set still lists it.
func inSyncText(m adminapi.GroupMember) string {
	if m.InSync && m.State != "silent" && !m.Restarted {
		return "yes"
	}
	return "no"
}

// behindText formats a member's replication lag, as far as it is known.
func behindText(m adminapi.GroupMember) cli.Cell {
	if m.BehindEntries == nil && m.BehindMs != nil { // A silent standby.
		return cli.CellOf(time.Duration(*m.BehindMs) * time.Millisecond)
	}
	if m.BehindEntries == nil || m.Role == "primary" {
		return cli.Cell{}
	}
	parts := []any{*m.BehindEntries, " entries"}
	if n := m.BehindBytes; n != nil {
		parts = append(parts, ", ", cli.Cell{Piped: fmt.Sprintf("%d bytes", *n), Terminal: cli.ByteSize(*n).String()})
	}
	if m.BehindMs != nil {
		parts = append(parts, ", ", time.Duration(*m.BehindMs)*time.Millisecond)
	}
	return cli.JoinCells(parts...)
}

func noteText(m adminapi.GroupMember) string {
	var notes []string
	for _, n := range []struct {
		is   bool
		text string
	}{
		{m.InSync && m.State == "silent", "silent, but replicated and durable writes still need it"},
		{m.Standby, "standby in region " + regionText(m.Region, false)},
		{m.Draining, "draining"}, {m.NeverLeads, "never leads"}, {m.Restarted, "its machine was restarted: it may lack writes until it has caught up"}, {m.Note != "", m.Note},
	} {
		if n.is {
			notes = append(notes, n.text)
		}
	}
	return strings.Join(notes, "; ")
}

func lastFailoverTable(f adminapi.GroupFailover) *cli.Table {
	t := newGroupTable("LAST FAILOVER", "FROM", "TO", "PROMISED", "CHOSEN", "DECIDED", "LOST ENTRIES", "CAUSE")
	after := func(ms float64) string {
		if ms == 0 {
			return ""
		}
		return time.Duration(ms * float64(time.Millisecond)).Round(100 * time.Microsecond).String()
	}
	cause := f.Cause + ": " + f.Reason
	if f.Failed != "" {
		cause += "; given up: " + f.Failed
	}
	lost := strconv.FormatUint(f.LostEntries, 10)
	if f.LostUnknown {
		if f.LostEntries > 0 {
			cause += "; at least " + lost + " entries were lost"
		}
		lost = "unknown"
	}
	t.Add(f.NoticedAt, f.From, f.To, after(f.PromisedMs), after(f.ChosenMs), after(f.DecidedMs), lost, cause)
	return t
}

// primarySince returns when a group's epoch began, or nil if that is unknown. It also returns nil unless a terminal shows
// the table: a time has a space, which would shift the columns that scripts read from "atoll group update".
func (a *adminCall) primarySince(ctx context.Context, g adminapi.Group) *time.Time {
	if a.StructuredOutput() || !cli.IsTerminal(a.Stdout) {
		return nil
	}
	status, err := a.client.Group(ctx, g.ID)
	if err != nil || status.Epoch != g.Epoch {
		return nil
	}
	return status.PrimarySince
}

func groupUpdate(p *cli.Program) *cobra.Command {
	var members uint32
	var failover string
	var after time.Duration
	var labels []string
	c := adminCommand(p, "update ID", "Change a group's settings", cobra.ExactArgs(1), []string{"wait"}, func(ctx context.Context, a *adminCall, args []string) error {
		id, err := groupID(args)
		if err != nil {
			return err
		}
		in := adminapi.UpdateGroup{MinInSync: members, FailoverAfterMs: after.Milliseconds()}
		if in.Failover, err = optionalOnOff("--failover", failover); err != nil {
			return err
		}
		if len(labels) > 0 {
			changes, err := parseLabelChanges(labels)
			if err != nil {
				return err
			}
			in.Labels = &changes
		}
		if in == (adminapi.UpdateGroup{}) {
			return errors.New("nothing to change: give --min-insync, --failover, --failover-after or --label")
		}
		out, err := a.client.UpdateGroup(ctx, id, in, a.requestOptions()...)
		if err != nil {
			return err
		}
		a.warnLagging(out.Change)
		if after != 0 && out.Group.PendingFailoverAfterMs != 0 {
			old := time.Duration(out.Group.FailoverAfterMs) * time.Millisecond
			fmt.Fprintf(a.Stderr, "atoll: the lower value takes effect in about %v, once the longer leases have ended: atoll group status shows it\n", old)
		}
		if in == (adminapi.UpdateGroup{Labels: in.Labels}) {
			return a.print(out, groupTable(out.Group))
		}
		return a.print(out, leaderTable(adminapi.GroupStatus{Group: out.Group, PrimarySince: a.primarySince(ctx, out.Group)}))
	})
	c.Flags().Uint32Var(&members, "min-insync", 0, "minimum number of in-sync members; with fewer, replicated and durable writes are rejected")
	c.Flags().StringVar(&failover, "failover", "", "on (a replica takes over when the primary fails) or off (only group set-primary changes the primary, which then needs no lease to answer)")
	config.AddDuration(c.Flags(), &after, "failover-after", 0, "how long a primary may be unreachable before a failover, 1s to 1h; a lower value takes effect once the old one has passed")
	c.Flags().StringArrayVar(&labels, "label", nil, "set a label, KEY=VALUE, or remove it, KEY-; may be repeated")
	config.SetBounds(c.Flags(), "min-insync", "1", "9")
	config.SetBounds(c.Flags(), "failover-after", "1s", "1h")
	return c
}
