package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// ClusterCommand builds the "atoll cluster" command.
func ClusterCommand(p *cli.Program) *cobra.Command {
	var requireToken, durability string
	var limits []string
	update := adminCommand(p, "update", "Change the cluster's settings", cobra.NoArgs, []string{"wait"}, func(ctx context.Context, a *adminCall, _ []string) error {
		if requireToken == "" && durability == "" && len(limits) == 0 {
			return errors.New("nothing to change: give --default-durability, --default-limit or --require-token")
		}
		required, err := optionalOnOff("--require-token", requireToken)
		if err != nil {
			return err
		}
		in := adminapi.UpdateCluster{DefaultDurability: durability, RequireToken: required}
		if len(limits) > 0 {
			changes, err := parseLimitChanges("--default-limit", limits)
			if err != nil {
				return err
			}
			in.DefaultLimits = &changes
		}
		out, err := a.client.UpdateCluster(ctx, in, a.requestOptions()...)
		if err != nil {
			return err
		}
		a.warnLagging(out.Change)
		return a.print(out, clusterTable(out.Cluster))
	})
	update.Flags().StringVar(&requireToken, "require-token", "",
		"on (the default namespace requires a token, and clients without one are disconnected) or off (clients on a node's own machine need none)")
	update.Flags().StringVar(&durability, "default-durability", "", "durability of new namespaces that don't set their own: async, local, replicated or durable")
	update.Flags().StringArrayVar(&limits, "default-limit", nil, "limit of new namespaces that don't set their own, as NAME=HARD[:SOFT] or NAME=none; may be repeated")
	return cli.Group("cluster", "Change cluster settings, balance groups, or generate a secret", update, clusterBalance(p), clusterSecret(p))
}

func clusterTable(c adminapi.Cluster) *cli.Table {
	t := &cli.Table{Header: []string{"CLUSTER", "REVISION", "LEADER", "VOTERS", "FORMAT", "NEW NAMESPACES", "REQUIRE TOKEN"}}
	required := "off"
	if c.RequireToken {
		required = "on"
	}
	defaults := cli.CellOf(cmp.Or(c.DefaultDurability, "async"))
	for _, name := range slices.Sorted(maps.Keys(c.DefaultLimits)) {
		defaults.Terminal += ", " + name + " " + describeLimit(name, c.DefaultLimits[name]).Terminal
	}
	t.Add(c.ClusterID, c.Revision, c.LeaderID, len(c.Voters), max(c.FormatVersion, 1), defaults, required)
	return t
}

// warnTwoVoters warns that two metadata nodes are no more available than one.
func (a *adminCall) warnTwoVoters(voters []adminapi.Voter) {
	if len(voters) == 2 {
		fmt.Fprintln(a.Stderr, "atoll: there are two metadata nodes, and a quorum needs both, so they are no more available than one. Add a third (atoll node invite --role meta), or remove one (atoll meta remove)")
	}
}
