package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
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
			return a.print(nil, a.membersTable(ctx, list.Nodes))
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

func nodeTable(list []adminapi.Node) *table {
	t := &table{head: []string{"ID", "ROLE", "STATE", "RESP", "CLUSTER", "VIEW", "APPLIED", "KEYS"}}
	noted := slices.ContainsFunc(list, func(n adminapi.Node) bool { return reportOf(n).Note != "" })
	if noted {
		t.head = append(t.head, "NOTE")
	}
	for _, n := range list {
		r := reportOf(n)
		row := []any{n.ID, n.Role, nodeState(n), n.RESPAddr, n.ClusterAddr, r.ViewRevision, r.AppliedIndex, r.Keys}
		if noted {
			row = append(row, r.Note)
		}
		t.add(row...)
	}
	return t
}

// membersTable is nodeTable with what the nodes are to their groups, as far as these can be asked.
func (a *adminCall) membersTable(ctx context.Context, list []adminapi.Node) *table {
	t, members := nodeTable(list), map[string]adminapi.GroupMember{}
	asked := map[uint32]bool{}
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
	const at = 8 // behind the keys, before a note
	t.head = slices.Insert(t.head, at, "IN SYNC", "BEHIND")
	for i, n := range list {
		inSync, behind := "-", "-"
		if m, ok := members[n.ID]; ok {
			inSync, behind = inSyncText(m), cmp.Or(behindText(m), "-")
		}
		t.rows[i] = slices.Insert(t.rows[i], at, inSync, behind)
	}
	return t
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
	t.add("bytes", r.Bytes)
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

// status is what the status command prints as JSON.
type status struct {
	Cluster adminapi.Cluster `json:"cluster"`
	Groups  []adminapi.Group `json:"groups"`
	Nodes   []adminapi.Node  `json:"nodes"`

	Importing []adminapi.Namespace `json:"importing,omitempty"`
}

func (p *program) statusCommand() *cobra.Command {
	return p.adminCommand("status", "Show the cluster, its groups and nodes", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		cluster, err := a.client.Cluster(ctx)
		if err != nil {
			return err
		}
		groups, err := a.client.Groups(ctx)
		if err != nil {
			return err
		}
		nodes, err := a.client.Nodes(ctx)
		if err != nil {
			return err
		}
		var importing []adminapi.Namespace
		if slices.ContainsFunc(nodes.Nodes, func(n adminapi.Node) bool { return reportOf(n).ImportingNamespaces > 0 }) {
			if importing, err = a.client.Namespaces(ctx, adminapi.WithState(adminapi.StateImporting)); err != nil {
				return err
			}
		}
		a.warnOfTwo(cluster.Voters)
		if a.asRecords() {
			return a.print(status{cluster, groups.Groups, nodes.Nodes, importing}, nil)
		}
		tables := []*table{clusterTable(cluster), failoverTable(groups.Groups), nodeTable(nodes.Nodes)}
		if len(cluster.WaitsFor) > 0 {
			tables = append(tables, behindTable(cluster.WaitsFor))
		}
		if cluster.BackupsScheduled != nil { // an earlier release reports neither
			tables = append(tables, recoveryTable(*cluster.BackupsScheduled, nodes.Nodes))
		}
		if len(importing) > 0 {
			tables = append(tables, importingTable(importing))
		}
		for _, t := range tables {
			if err := a.print(nil, t); err != nil {
				return err
			}
			fmt.Fprintln(a.stdout)
		}
		return nil
	})
}

// recoveryTable shows what there is to go back to: the restore window of each primary, and whether backups are made.
func recoveryTable(scheduled bool, nodes []adminapi.Node) *table {
	t := &table{head: []string{"RECOVERY", "STATE"}}
	for _, n := range nodes {
		if n.Role != "primary" {
			continue
		}
		if from := reportOf(n).RestoreWindowStart; from != nil {
			// Rounded up, so that ns restore --at takes the time as it is printed.
			t.add("restore window on "+n.ID, "begins "+momentText(from.Add(time.Second-1).Truncate(time.Second)))
		} else {
			t.add("restore window on "+n.ID, "none: it reports no automatic save")
		}
	}
	if scheduled {
		t.add("backups", "scheduled: see atoll backup list")
	} else {
		t.add("backups", "no backup schedule: set one with atoll backup schedule --to PLACE")
	}
	return t
}

func importingTable(list []adminapi.Namespace) *table {
	t := &table{head: []string{"NAMESPACE", "STATE", "NOTE"}}
	for _, n := range list {
		t.add(n.Name, adminapi.StateImporting, "refuses writes until its import finishes, or atoll ns end-import ends it")
	}
	return t
}

// warnOfTwo says that two metadata nodes are no better than one.
func (a *adminCall) warnOfTwo(voters []adminapi.Voter) {
	if len(voters) == 2 {
		fmt.Fprintln(a.stderr, "atoll: there are two metadata nodes, and changes need both: the loss of either stops them, as the loss of a single one would. Add a third (atoll node invite --role meta), or remove one (atoll meta remove)")
	}
}

// behindTable names the nodes that an upgrade waits for.
func behindTable(list []adminapi.BehindNode) *table {
	t := &table{head: []string{"UPGRADE WAITS FOR", "ROLE", "READS FORMAT"}}
	for _, n := range list {
		reads := "unknown"
		if n.FormatVersion > 0 {
			reads = strconv.FormatUint(n.FormatVersion, 10)
		}
		t.add(n.ID, n.Role, reads)
	}
	return t
}
