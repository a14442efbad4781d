package control

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// GroupState is what the metadata leader knows of a group beyond its record, so it begins anew with each leader. It is empty but for GroupId where
// the group has no record.
//
// Members has every node of the group, by id: Contact says whether its process answers the leader (ContactMs: for how long that has been so), and from
// Member on there is what it told last, ToldMs ago: the end of its log (Written), the lowest epoch that it obeys, whether it is Stopping, and why it is
// Unfit to lead. Promised says that it has ended the present epoch.
//
// Last is the newest change of the primary under this leader: its Cause (see there) and the Reason in words, From whom To whom, when it was noticed
// (NoticedMs, Unix milliseconds) and how many microseconds later members had promised, the new primary was chosen, and the change decided. Epoch is 0 while it
// is under way, Failed says why nothing came of it, and Lost counts the entries that the former primary had told of and its successor hasn't.
// Unless LostExact is set, that is a lower bound.
//
// Stuck says why a group without a primary that answers can't get another one.
type GroupState = atollpb.GroupState

// Group returns what the leader knows of a group, wherever that leader is. The error is consensus.ErrNoLeader.
func (c *Controller) Group(ctx context.Context, id uint32) (*GroupState, error) {
	if _, ok := c.lead(); ok {
		return c.localGroupState(id), nil
	}
	leader, _, err := c.node.LeaderClient()
	if err != nil {
		return nil, err
	}
	s, err := leader.Group(ctx, &atollpb.GroupRequest{ClusterId: c.node.ClusterID(), GroupId: id})
	if status.Code(err) == codes.Unimplemented { // the leader runs the first release, which doesn't watch groups
		return &GroupState{GroupId: id}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("ask the leader for a group's state: %w: %w", consensus.ErrNoLeader, err)
	}
	return s, nil
}

// HandleGroup answers Consensus.Group.
func (c *Controller) HandleGroup(_ context.Context, r *atollpb.GroupRequest) (*atollpb.GroupState, error) {
	if r.ClusterId != c.node.ClusterID() {
		return nil, status.Error(codes.FailedPrecondition, consensus.ErrForeign.Error())
	}
	if _, ok := c.lead(); !ok {
		return nil, status.Error(codes.Unavailable, consensus.ErrNoLeader.Error())
	}
	return c.localGroupState(r.GroupId), nil
}

func (c *Controller) localGroupState(id uint32) *GroupState {
	s := &GroupState{GroupId: id}
	if term, ok := c.lead(); ok {
		if fc := c.failoverOf(term, id); fc != nil {
			fc.describe(s)
		}
	}
	return s
}
