package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/rpc/adminapi"
)

func (p *program) metaList() *cobra.Command {
	return p.adminCommand("list", "List the metadata nodes", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		c, err := a.client.Cluster(ctx)
		if err != nil {
			return err
		}
		a.warnOfTwo(c.Voters)
		t := &table{head: []string{"ID", "ROLE", "CLUSTER", "HTTP", "LAST CONTACT"}}
		for _, v := range c.Voters {
			role, contact := "follower", ""
			switch {
			case v.ID == c.LeaderID:
				role = "leader"
			case v.Live != nil && !*v.Live:
				role, contact = "silent", (time.Duration(v.SilentMs)*time.Millisecond).Round(time.Second).String()+" ago"
			}
			t.add(v.ID, role, v.ClusterAddr, v.HTTPAddr, contact)
		}
		return a.print(c.Voters, t)
	})
}

func (p *program) metaRemove() *cobra.Command {
	c := p.adminCommand("remove ID", "Take a stopped metadata node out of the cluster", cobra.ExactArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
		out, err := a.client.RemoveMetadataNode(ctx, args[0])
		if err != nil {
			return err
		}
		t := &table{head: []string{"REMOVED", "REVISION"}}
		t.add(args[0], out.Revision)
		return a.print(out, t)
	})
	c.Long = c.Short + ".\nIt must not answer any more, and a majority of the others must. A metadata node is added by starting it with --join.\nIts certificate is good until the authority is replaced: see atoll tls."
	return c
}

func (p *program) metaTransfer() *cobra.Command {
	return p.adminCommand("transfer [ID]", "Have another metadata node lead", cobra.MaximumNArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
		var in adminapi.Transfer
		if len(args) > 0 {
			in.Target = args[0]
		}
		if _, err := a.client.TransferLeadership(ctx, in); err != nil {
			return err
		}
		c, err := a.client.Cluster(ctx)
		if err != nil {
			return err
		}
		t := &table{head: []string{"LEADER"}}
		t.add(c.LeaderID)
		return a.print(map[string]string{"leader_id": c.LeaderID}, t)
	})
}

func (p *program) nodeRemove() *cobra.Command {
	c := p.adminCommand("remove ID", "Forget a stopped data node", cobra.ExactArgs(1), []string{"wait"}, func(ctx context.Context, a *adminCall, args []string) error {
		out, err := a.client.RemoveNode(ctx, args[0], a.options()...)
		if err != nil {
			return err
		}
		a.warn(out)
		t := &table{head: []string{"REMOVED", "REVISION"}}
		t.add(args[0], out.Revision)
		return a.print(out, t)
	})
	c.Long = c.Short + ": nobody waits for it any more, and nobody asks it to purge. The primary can't be removed: drain it first."
	return c
}
