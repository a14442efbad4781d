package metadata

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// moveService implements atollpb.MoveControlServer.
type moveService struct {
	atollpb.UnimplementedMoveControlServer
	node *Node
}

// ChangeMove proposes a primary's request. A gRPC error means that the caller should retry.
func (s *moveService) ChangeMove(ctx context.Context, r *atollpb.ChangeMoveRequest) (*atollpb.ChangeMoveResponse, error) {
	raft := s.node.consensus
	if r.ClusterId != raft.ClusterID() {
		return nil, status.Errorf(codes.FailedPrecondition, "node %q %v", r.NodeId, consensus.ErrForeign)
	}
	result, err := raft.Propose(ctx, &raftfsm.ChangeMove{
		NodeID: r.NodeId, GroupID: r.GroupId, Epoch: r.Epoch, MetadataHistoryID: r.MetadataHistoryId,
		NamespaceID: r.NamespaceId, MoveID: r.MoveId, Change: r.Change, Reason: raftfsm.MoveReason(r.Reason), PauseMs: r.PauseMs,
		DropAtMs: time.Now().Add(s.node.config.DeleteGrace).UnixMilli(),
	}, consensus.ProposeOptions{Actor: r.NodeId, Again: true})
	// CodeUpgradePending only shows that this node's state is stale: a move can't be open below format version 3.
	if refusal, ok := errors.AsType[*raftfsm.Error](err); ok && refusal.Code != raftfsm.CodeUpgradePending {
		return &atollpb.ChangeMoveResponse{Refused: refusal.Message}, nil
	}
	if err != nil {
		return nil, statusError(err)
	}
	return &atollpb.ChangeMoveResponse{Revision: result.Revision}, nil
}
