package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/rpc/adminapi"
)

func (p *program) nodeCommand() *cobra.Command {
	return group("node", "Look at data nodes, drain and remove them, and invite nodes",
		p.nodeInvite(), p.nodeInvites(), p.nodeUninvite(),
		p.adminCommand("list", "List the data nodes", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
			list, err := a.client.Nodes(ctx)
			if err != nil {
				return err
			}
			if a.asRecords() {
				return a.print(list.Nodes, nil)
			}
			return a.print(nil, nodeTable(list.Nodes, a.membersOf(ctx, list.Nodes)))
		}),
		p.adminCommand("show ID", "Show a data node", cobra.ExactArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
			n, err := a.client.Node(ctx, args[0])
			if err != nil {
				return err
			}
			return a.print(n, nodeDetails(n))
		}),
		p.nodeUpdate(), p.nodeDrain(), p.nodeRemove(), p.nodeReplaceData())
}

// nodeTable lists nodes. With members it also shows what they are to their groups.
func nodeTable(list []adminapi.Node, members map[string]adminapi.GroupMember) *table {
	t := &table{head: []string{"ID", "ROLE", "STATE", "RESP", "CLUSTER", "VIEW", "APPLIED", "KEYS"}}
	if members != nil {
		t.head = append(t.head, "IN SYNC", "BEHIND")
	}
	noted := slices.ContainsFunc(list, func(n adminapi.Node) bool { return reportOf(n).Note != "" })
	if noted {
		t.head = append(t.head, "NOTE")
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
		t.add(row...)
	}
	return t
}

// membersOf returns what the nodes are to their groups, as far as these can be asked.
func (a *adminCall) membersOf(ctx context.Context, list []adminapi.Node) map[string]adminapi.GroupMember {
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

// nodeState returns what a node says of itself, or that it says nothing any more.
func nodeState(n adminapi.Node) string {
	if !n.Live {
		return "silent"
	}
	return reportOf(n).State
}

func nodeDetails(n adminapi.Node) *table {
	r := reportOf(n)
	t := &table{head: []string{"FIELD", "VALUE"}}
	t.add("id", n.ID)
	t.add("role", n.Role)
	t.add("group", n.Group)
	t.add("never leads", n.NeverLeads)
	t.add("draining", n.Draining)
	t.add("state", nodeState(n))
	t.add("note", r.Note)
	t.add("resp address", n.RESPAddr)
	t.add("cluster address", n.ClusterAddr)
	t.add("version", n.Version)
	t.add("incarnation", n.Incarnation)
	t.add("registered", n.RegisteredAt)
	t.add("last report", time.Duration(r.AgeMs)*time.Millisecond)
	t.add("view revision", r.ViewRevision)
	t.add("history", r.Written.HistoryID)
	t.add("epoch", r.Written.Epoch)
	t.add("written index", r.Written.Index)
	t.add("synced index", r.SyncedIndex)
	t.add("commit index", r.CommitIndex)
	t.add("applied index", r.AppliedIndex)
	t.add("keys", r.Keys)
	t.add("bytes", byteSize(r.Bytes))
	return t
}

func (p *program) clusterCommand() *cobra.Command {
	var requireToken, durability string
	update := p.adminCommand("update", "Change the cluster's settings", cobra.NoArgs, []string{"wait"}, func(ctx context.Context, a *adminCall, _ []string) error {
		if requireToken == "" && durability == "" {
			return errors.New("nothing to change: give --default-durability or --require-token")
		}
		in := adminapi.UpdateCluster{DefaultDurability: durability}
		if requireToken != "" {
			on, err := onOff("--require-token", requireToken)
			if err != nil {
				return err
			}
			in.RequireToken = &on
		}
		out, err := a.client.UpdateCluster(ctx, in, a.options()...)
		if err != nil {
			return err
		}
		a.warn(out.Change)
		return a.print(out, clusterTable(out.Cluster))
	})
	update.Flags().StringVar(&requireToken, "require-token", "",
		"on (no client gets into the default namespace without a token, and those who are in are cut) or off (clients on a node's own machine do)")
	update.Flags().StringVar(&durability, "default-durability", "", "of new namespaces that are made without one: async, local, replicated or durable")
	return group("cluster", "Change the cluster's settings, which atoll status shows", update)
}

func clusterTable(c adminapi.Cluster) *table {
	t := &table{head: []string{"CLUSTER", "REVISION", "LEADER", "VOTERS", "FORMAT", "NEW NAMESPACES", "REQUIRE TOKEN"}}
	required := "off"
	if c.RequireToken {
		required = "on"
	}
	t.add(c.ClusterID, c.Revision, c.LeaderID, len(c.Voters), max(c.FormatVersion, 1), cmp.Or(c.DefaultDurability, "async"), required)
	return t
}

// warnOfTwo says that two metadata nodes are no better than one.
func (a *adminCall) warnOfTwo(voters []adminapi.Voter) {
	if len(voters) == 2 {
		fmt.Fprintln(a.stderr, "atoll: there are two metadata nodes, and changes need both: the loss of either stops them, as the loss of a single one would. Add a third (atoll node invite --role meta), or remove one (atoll meta remove)")
	}
}
