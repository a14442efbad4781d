package control

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// GroupState is the metadata leader's in-memory knowledge of a group. It starts empty with each new leader. For a group
// without a record, only GroupId is set.
//
// Members lists the group's nodes, sorted by id. Contact says whether the leader can reach the node, and ContactMs for
// how long that has been so. Member, Written (the end of its log), Obeys (the lowest epoch that it accepts), Stopping
// and Unfit (why it should not lead) come from the node's last heartbeat, which is ToldMs old. Promised means that the
// node has promised to end the current epoch.
//
// Last describes the latest failover or switchover under this leader: its Cause and Reason, and the old and the new
// primary (From and To). NoticedMs is when it began, in Unix milliseconds. PromisedUs, ChosenUs and DecidedUs are the
// microseconds from then until the end of each phase. Epoch is 0 while it is in progress, and Failed says why it was
// aborted. Lost counts the entries that only the old primary has; it is a lower bound unless LostExact is set.
//
// Stuck says why a group without a working primary can't get a new one.
type GroupState = atollpb.GroupState

// Group returns the leader's state of a group; a follower asks the leader. Errors wrap consensus.ErrNoLeader.
func (c *Controller) Group(ctx context.Context, id uint32) (*GroupState, error) {
	if _, ok := c.leaderTerm(); ok {
		return c.localGroupState(id), nil
	}
	leader, _, err := c.node.LeaderClient()
	if err != nil {
		return nil, err
	}
	s, err := leader.Group(ctx, &atollpb.GroupRequest{ClusterId: c.node.ClusterID(), GroupId: id})
	if status.Code(err) == codes.Unimplemented { // The leader runs the first release, which has no failover.
		return &GroupState{GroupId: id}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("the request to the leader for a group's state failed: %w: %w", consensus.ErrNoLeader, err)
	}
	return s, nil
}

// HandleGroup implements the Consensus.Group RPC, by which followers fetch the leader's state of a group.
func (c *Controller) HandleGroup(_ context.Context, r *atollpb.GroupRequest) (*atollpb.GroupState, error) {
	if r.ClusterId != c.node.ClusterID() {
		return nil, status.Error(codes.FailedPrecondition, consensus.ErrForeign.Error())
	}
	if _, ok := c.leaderTerm(); !ok {
		return nil, status.Error(codes.Unavailable, consensus.ErrNoLeader.Error())
	}
	return c.localGroupState(r.GroupId), nil
}

func (c *Controller) localGroupState(id uint32) *GroupState {
	s := &GroupState{GroupId: id}
	if term, ok := c.leaderTerm(); ok {
		if fc := c.failoverControllerFor(term, id); fc != nil {
			fc.fillGroupState(s)
		}
	}
	return s
}
