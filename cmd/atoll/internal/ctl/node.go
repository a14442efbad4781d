package ctl

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/probe"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// NodeCommand builds the "atoll node" command.
func NodeCommand(p *cli.Program) *cobra.Command {
	return cli.Group("node", "Inspect, drain, remove and invite nodes",
		adminCommand(p, "list", "List the data nodes", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
			list, err := a.client.Nodes(ctx)
			if err != nil {
				return err
			}
			if a.StructuredOutput() {
				return a.print(list.Nodes, nil)
			}
			return a.print(nil, nodeTable(list.Nodes, a.memberStatusByNode(ctx, list.Nodes)))
		}),
		adminCommand(p, "show ID", "Show a data node", cobra.ExactArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
			n, err := a.client.Node(ctx, args[0])
			if err != nil {
				return err
			}
			return a.print(n, nodeDetails(n))
		}),
		nodeInvite(p), nodeInvites(p), nodeUninvite(p),
		nodeUpdate(p), nodeDrain(p), nodeRemove(p), probe.ReserveStopCommand(p), nodeReplaceData(p))
}

// nodeTable lists nodes. If members is not nil, it adds each node's in-sync state and lag.
func nodeTable(list []adminapi.Node, members map[string]adminapi.GroupMember) *cli.Table {
	t := &cli.Table{Header: []string{"ID", "ROLE", "STATE", "RESP", "CLUSTER", "VIEW", "APPLIED", "KEYS"}}
	if members != nil {
		t.Header = append(t.Header, "IN SYNC", "BEHIND")
	}
	noted := slices.ContainsFunc(list, func(n adminapi.Node) bool { return reportOf(n).Note != "" })
	if noted {
		t.Header = append(t.Header, "NOTE")
	}
	for _, n := range list {
		r := reportOf(n)
		row := []any{n.ID, n.Role, nodeState(n), n.RESPAddr, n.ClusterAddr, r.ViewRevision, r.AppliedIndex, r.Keys}
		if m, ok := members[n.ID]; ok {
			row = append(row, inSyncText(m), behindText(m))
		} else if members != nil {
			row = append(row, "", "")
		}
		if noted {
			row = append(row, r.Note)
		}
		t.Add(row...)
	}
	addRegionColumn(t, list, func(n adminapi.Node) (string, bool) { return n.Region, n.Standby })
	addZoneColumn(t, list, func(n adminapi.Node) string { return n.Zone })
	addGroupColumn(t, list, func(n adminapi.Node) uint32 { return n.Group })
	return t
}

// memberStatusByNode returns each node's status in its group, by node id. Groups that can't be queried are skipped.
func (a *adminCall) memberStatusByNode(ctx context.Context, list []adminapi.Node) map[string]adminapi.GroupMember {
	members, asked := map[string]adminapi.GroupMember{}, map[uint32]bool{}
	for _, n := range list {
		if n.Group == 0 || asked[n.Group] {
			continue
		}
		asked[n.Group] = true
		if g, err := a.client.Group(ctx, n.Group); err == nil {
			for _, m := range g.Members {
				members[m.ID] = m
			}
		}
	}
	return members
}

func reportOf(n adminapi.Node) adminapi.NodeReport {
	if n.Report == nil {
		return adminapi.NodeReport{State: "unknown"}
	}
	return *n.Report
}

// nodeState returns the state that a node last reported, or "silent" if it has stopped reporting.
func nodeState(n adminapi.Node) string {
	if !n.Live {
		return "silent"
	}
	return reportOf(n).State
}

func nodeDetails(n adminapi.Node) *cli.Table {
	r := reportOf(n)
	t := &cli.Table{Header: []string{"FIELD", "VALUE"}}
	t.Add("id", n.ID)
	t.Add("role", n.Role)
	t.Add("group", n.Group)
	t.Add("never leads", n.NeverLeads)
	t.Add("draining", n.Draining)
	t.Add("state", nodeState(n))
	t.Add("note", r.Note)
	t.Add("resp address", n.RESPAddr)
	if n.RESPTLSAddr != "" {
		t.Add("resp tls address", n.RESPTLSAddr)
	}
	t.Add("cluster address", n.ClusterAddr)
	if n.Region != "" || n.Standby {
		t.Add("region", regionText(n.Region, n.Standby))
	}
	if n.Zone != "" {
		t.Add("zone", n.Zone)
	}
	t.Add("version", n.Version)
	t.Add("incarnation", n.Incarnation)
	t.Add("registered", n.RegisteredAt)
	t.Add("last report", time.Duration(r.AgeMs)*time.Millisecond)
	t.Add("view revision", r.ViewRevision)
	t.Add("history", r.Written.HistoryID)
	t.Add("epoch", r.Written.Epoch)
	t.Add("written index", r.Written.Index)
	t.Add("synced index", r.SyncedIndex)
	t.Add("commit index", r.CommitIndex)
	t.Add("applied index", r.AppliedIndex)
	t.Add("keys", r.Keys)
	t.Add("bytes", cli.ByteSize(r.Bytes))
	return t
}

func nodeUpdate(p *cli.Program) *cobra.Command {
	var leads string
	c := adminCommand(p, "update ID", "Change a data node's settings", cobra.ExactArgs(1), []string{"wait"}, func(ctx context.Context, a *adminCall, args []string) error {
		if leads == "" {
			return errors.New("nothing to change: give --leads")
		}
		on, err := onOff("--leads", leads)
		if err != nil {
			return err
		}
		return a.updateNode(ctx, args[0], adminapi.UpdateNode{NeverLeads: new(!on)})
	})
	c.Flags().StringVar(&leads, "leads", "", "on, or off (the node becomes the primary only if group set-primary names it)")
	return c
}

func (a *adminCall) updateNode(ctx context.Context, id string, in adminapi.UpdateNode) error {
	out, err := a.client.UpdateNode(ctx, id, in, a.requestOptions()...)
	if err != nil {
		return err
	}
	a.warnLagging(out.Change)
	return a.print(out, nodeDetails(out.Node))
}

func nodeRemove(p *cli.Program) *cobra.Command {
	c := adminCommand(p, "remove ID", "Remove a stopped data node from the cluster", cobra.ExactArgs(1), []string{"wait"}, func(ctx context.Context, a *adminCall, args []string) error {
		out, err := a.client.RemoveNode(ctx, args[0], a.requestOptions()...)
		if err != nil {
			return err
		}
		a.warnLagging(out)
		t := cli.Row([]string{"REMOVED", "REVISION"}, args[0], out.Revision)
		return a.print(out, t)
	})
	c.Long = c.Short + ".\nWrites, changes and purges no longer wait for it. Drain a primary first, unless it is its group's last node."
	return c
}
