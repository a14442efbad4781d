package datanode

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// answerTime is added to the timeout of a switchover, to leave the metadata service time to respond.
const answerTime = 2 * time.Second

// HandOver implements command.Node. It asks the metadata service for a switchover (a planned change of primary), and
// waits for the resulting view.
func (n *Node) HandOver(ctx context.Context, call command.Switchover) (refused string, err error) {
	r := &atollpb.HandOverRequest{
		ClusterId: n.identity.ClusterID(), NodeId: n.cfg.NodeID, Target: call.To, Reason: "FAILOVER", TimeoutMs: call.Timeout.Milliseconds(), Abort: call.Abort,
		TokenId: call.TokenID, ClientAddr: strings.ToValidUTF8(call.Client, "?"),
	}
	oldPrimary := n.views.Current().Group(n.member.GroupID()).GetPrimary()
	var reply *atollpb.HandOverResponse
	maybe, err := n.meta.CallWithOutcomeWithin(ctx, call.Timeout+n.cfg.TimeoutScale.Scale(answerTime), func(ctx context.Context, m atollpb.MetadataClient) (err error) {
		reply, err = m.HandOver(ctx, r)
		return err
	})
	switch {
	case err != nil && !maybe:
		return "", fmt.Errorf("%w: %w", command.ErrNotForwarded, err)
	case err != nil:
		return "", err
	case reply.GetRefused() != "":
		return reply.GetRefused(), nil
	case !call.Abort && reply.GetPrimary() == oldPrimary:
		return fmt.Sprintf("node %s is still the primary", oldPrimary), nil
	}
	if _, err := n.views.Wait(ctx, reply.GetRevision()); err != nil {
		return "", err
	}
	return "", nil
}
