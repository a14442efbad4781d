package ctl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/mtls"
)

func nodeInvite(p *cli.Program) *cobra.Command {
	var role, nodeID string
	var ttl time.Duration
	var uses, group uint32
	var quiet bool
	c := adminCommand(p, "invite", "Create a join token for new nodes; it is shown only once", cobra.NoArgs, nil,
		func(ctx context.Context, a *adminCall, _ []string) error {
			if ttl < time.Millisecond || ttl > adminapi.InviteTTLMax {
				return fmt.Errorf("--ttl: %v is out of bounds: expected 1ms to %s", units.FormatDuration(ttl), units.FormatDuration(adminapi.InviteTTLMax))
			}
			if uses < 1 {
				return errors.New("--uses: expected 1 to 100")
			}
			in := adminapi.CreateInvite{Role: role, TTLMs: ttl.Milliseconds(), Uses: uses, NodeID: nodeID, Group: group}
			out, err := a.client.CreateInvite(ctx, in, cli.WithNewKey())
			if err != nil {
				return err
			}
			if quiet {
				_, err := fmt.Fprintln(a.Stdout, out.JoinToken)
				return err
			}
			t := cli.Row([]string{"ID", "ROLE", "USES", "EXPIRES", "JOIN TOKEN"}, out.Invite.ID, out.Invite.Role, out.Invite.UsesMax, out.Invite.ExpiresAt, out.JoinToken)
			return a.print(out, t)
		})
	flags := c.Flags()
	flags.StringVar(&role, "role", adminapi.InviteData, "role of the invited nodes: data, meta, or server, which allows both")
	config.AddDuration(flags, &ttl, "ttl", time.Hour, "lifetime of the token, at most a year")
	flags.Uint32Var(&uses, "uses", 1, "how many nodes may use it, at most 100")
	flags.StringVar(&nodeID, "for", "", "restrict the token to this node id, which may replace a node that has lost its disk or key")
	addGroupFlag(flags, &group, "id of the group that the data nodes join (default: their --group, or group 1)")
	flags.BoolVarP(&quiet, "quiet", "q", false, "print only the token")
	return c
}

func nodeInvites(p *cli.Program) *cobra.Command {
	return adminCommand(p, "invites", "List the invitations", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		list, err := a.client.Invites(ctx)
		if err != nil {
			return err
		}
		t := &cli.Table{Header: []string{"ID", "ROLE", "FOR", "USED", "USES", "CREATED", "EXPIRES"}}
		for _, i := range list {
			t.Add(i.ID, i.Role, i.NodeID, i.Uses, i.UsesMax, i.CreatedAt, i.ExpiresAt)
		}
		addGroupColumn(t, list, func(i adminapi.Invite) uint32 { return i.Group })
		return a.print(list, t)
	})
}

func nodeUninvite(p *cli.Program) *cobra.Command {
	return adminCommand(p, "uninvite ID|JOIN_TOKEN", "Revoke an invitation; nodes that have already joined stay", cobra.ExactArgs(1), nil,
		func(ctx context.Context, a *adminCall, args []string) error {
			id := args[0]
			if token, err := mtls.ParseJoinToken(id); err == nil {
				id = token.InviteID
			}
			out, err := a.client.DeleteInvite(ctx, id, cli.WithNewKey())
			if err != nil {
				return err
			}
			t := cli.Row([]string{"DELETED", "REVISION"}, id, out.Revision)
			return a.print(out, t)
		})
}
