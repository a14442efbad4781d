package ctl

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// MetaSubcommands builds the subcommands of "atoll meta" that manage an existing metadata service.
func MetaSubcommands(p *cli.Program) []*cobra.Command {
	return []*cobra.Command{metaList(p), metaTransfer(p), metaRemove(p), metaBackup(p), metaSalvage(p), metaRecover(p)}
}

func metaList(p *cli.Program) *cobra.Command {
	return adminCommand(p, "list", "List the metadata nodes", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		c, err := a.client.Cluster(ctx)
		if err != nil {
			return err
		}
		a.warnTwoVoters(c.Voters)
		t := &cli.Table{Header: []string{"ID", "ROLE", "CLUSTER", "HTTP", "LAST CONTACT"}}
		nodes := c.MetadataNodes()
		for _, v := range nodes {
			role, contact := "follower", ""
			switch {
			case v.ID == c.LeaderID:
				role = "leader"
			case v.Live != nil && !*v.Live:
				role, contact = "silent", (time.Duration(v.SilentMs)*time.Millisecond).Round(time.Second).String()+" ago"
			case v.NonVoter:
				role = "non-voter"
			}
			t.Add(v.ID, role, v.ClusterAddr, v.HTTPAddr, contact)
		}
		addRegionColumn(t, nodes, func(v adminapi.Voter) (string, bool) { return v.Region, v.NonVoter })
		addZoneColumn(t, nodes, func(v adminapi.Voter) string { return v.Zone })
		return a.print(nodes, t)
	})
}

func metaRemove(p *cli.Program) *cobra.Command {
	c := adminCommand(p, "remove ID", "Remove a stopped metadata node from the cluster", cobra.ExactArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
		out, err := a.client.RemoveMetadataNode(ctx, args[0])
		if err != nil {
			return err
		}
		t := cli.Row([]string{"REMOVED", "REVISION"}, args[0], out.Revision)
		return a.print(out, t)
	})
	c.Long = c.Short + `.

The node must be unreachable, and a majority of the others must be live. Its certificate stays valid until the
certificate authority is replaced: see atoll tls. To add a metadata node, start it with --join.`
	return c
}

func metaTransfer(p *cli.Program) *cobra.Command {
	return adminCommand(p, "transfer [ID]", "Transfer the metadata leadership to another node", cobra.MaximumNArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
		in := adminapi.Transfer{Target: argOr(args, "")}
		if _, err := a.client.TransferLeadership(ctx, in); err != nil {
			return err
		}
		c, err := a.client.Cluster(ctx)
		if err != nil {
			return err
		}
		t := cli.Row([]string{"LEADER"}, c.LeaderID)
		return a.print(map[string]string{"leader_id": c.LeaderID}, t)
	})
}
