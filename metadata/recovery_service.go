package metadata

import (
	"context"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// recoveryService implements atollpb.RecoveryServer.
type recoveryService struct {
	atollpb.UnimplementedRecoveryServer
	node *Node
}

// ClaimGroup tells a data node that was started with --from which group it joins, and whether it has to bring that
// group's data.
func (s *recoveryService) ClaimGroup(ctx context.Context, r *atollpb.ClaimGroupRequest) (*atollpb.ClaimGroupResponse, error) {
	if err := s.node.authorizeRegistration(ctx); err != nil {
		return nil, err
	}
	raft := s.node.consensus
	state, err := raft.Read(ctx)
	if err == nil && state.RestoredFromBackups() && r.GroupId == 0 {
		if _, err = raft.Propose(ctx, &raftfsm.ClaimGroup{NodeID: r.NodeId}, consensus.ProposeOptions{Actor: r.NodeId, Again: true}); err == nil {
			state, err = raft.Read(ctx)
		}
	}
	if err != nil {
		return nil, statusError(err)
	}
	group, refusal := state.AssignedOrRequestedGroup(r.NodeId, r.GroupId)
	if refusal != nil {
		return nil, statusError(refusal)
	}
	out := &atollpb.ClaimGroupResponse{GroupId: group.GetId()}
	switch {
	case !state.RestoredFromBackups():
	case raftfsm.AwaitsData(group):
		out.AtMs = group.Restored.GetAtMs()
	case group.GetId() == placement.FirstGroup:
		out.HasData = true
	default: // If all of a group's nodes were lost later, the caller's data may be all that is left.
		reports, err := s.node.control.Reports(ctx)
		if err != nil {
			return nil, statusError(err)
		}
		out.HasData = slices.ContainsFunc(reports, func(r control.Report) bool { return r.Live && raftfsm.HasMember(group, r.NodeId) })
	}
	return out, nil
}
