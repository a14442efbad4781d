package replication

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/internal/peer/recipient"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// drainMax is how long a primary waits for its replicas to acknowledge pending writes before its epoch is fenced.
const drainMax = 500 * time.Millisecond

// checkRecipient refuses a call that is meant for another node, cluster or group.
func (m *Member) checkRecipient(clusterID, nodeID string, groupID uint32) error {
	to := recipient.Header{ClusterID: clusterID, ToNodeID: nodeID}
	if err := to.CheckIDs(m.cfg.ClusterID(), m.cfg.NodeID); err != nil {
		return err
	}
	if groupID != m.GroupID() {
		return status.Errorf(codes.FailedPrecondition, "group_id: the request is for another group; this node is in group %d", m.GroupID())
	}
	return nil
}

// FenceEpoch fences an epoch before a failover: this node durably refuses all further entries of the epoch, and returns
// the end of its log. If this node is the epoch's primary, it first lets its pending writes finish, and acknowledges no
// write after that. A fenced primary continues to stream its log to the replicas.
func (m *Member) FenceEpoch(ctx context.Context, request *atollpb.PromiseRequest) (*atollpb.PromiseResponse, error) {
	if err := m.checkRecipient(request.GetClusterId(), request.GetToNodeId(), request.GetGroupId()); err != nil {
		return nil, err
	}
	s := m.current.Load()
	if s == nil {
		return &atollpb.PromiseResponse{Refused: "this node has no data yet"}, nil
	}
	if m.isStalled() {
		return m.refuseWhileStalled(ctx, request.GetEpoch()), nil
	}
	if !m.awaitJoin(ctx) {
		return &atollpb.PromiseResponse{Refused: "this node hasn't reached the metadata service since it started"}, nil
	}
	if at := request.GetReach(); at != nil {
		wait, cancel := context.WithTimeout(ctx, time.Duration(request.GetWaitMs())*time.Millisecond)
		defer cancel()
		if err := waitForEntry(wait, s, at); err != nil {
			return &atollpb.PromiseResponse{Refused: "this node's log hasn't caught up with the primary's log"}, nil
		}
	}
	m.stopAcknowledging(request.GetEpoch())
	if err := m.votes.fence(request.GetEpoch()); err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	m.stopAcknowledging(request.GetEpoch()) // This node may have become the primary since the first call.
	restarted := !m.votes.sinceStart().IsVerified(request.GetEpoch())
	if m.current.Load() != s { // A full sync has replaced the store and its log meanwhile.
		return &atollpb.PromiseResponse{Refused: "a full sync has just replaced this node's log"}, nil
	}
	if err := s.SyncLog(); err != nil { // The next primary treats the reported entries as fsynced.
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	self, vote, _, _ := m.votes.state()
	log := s.Log().EpochSummary()
	if restarted {
		if err := m.checkNoReusedIndexes(log); err != nil {
			return &atollpb.PromiseResponse{Refused: err.Error()}, nil
		}
	}
	m.cfg.Logger.Info("fenced an epoch", "epoch", request.GetEpoch(), "log_epoch", log.End().Epoch, "last_index", log.Last)
	return &atollpb.PromiseResponse{
		Member: self.Proto(), Epoch: vote.Promised - 1, HistoryId: log.History, Epochs: group.StartMessages(log.Epochs), LastIndex: log.Last,
		Opened: m.hasBegunServing(request.GetEpoch()), Restarted: restarted,
	}, nil
}

// waitForEntry waits until the log of s reaches a position. It fails if the log then ends in another history or epoch.
func waitForEntry(ctx context.Context, s *store.Store, at *atollpb.Position) error {
	if err := s.Log().Wait(ctx, at.GetIndex()); err != nil {
		return err
	}
	log := s.Log().EpochSummary()
	if log.History != at.GetHistoryId() || log.End().Epoch != at.GetEpoch() {
		return status.Error(codes.FailedPrecondition, "this node's log differs from the primary's")
	}
	return nil
}

// stopAcknowledging stops acknowledging writes if this node is the primary of the given epoch or an earlier one.
func (m *Member) stopAcknowledging(epoch uint64) {
	m.roleMu.Lock() // Keeps this node from starting to lead a new epoch before the store is stopped.
	defer m.roleMu.Unlock()
	leader := m.leader.Load()
	if leader == nil || leader.epoch > epoch || leader.hasEnded() {
		return
	}
	// StopWrites waits for the pending writes. Those that still wait after drainMax fail with store.ErrMaybe.
	drainTimer := time.AfterFunc(m.cfg.TimeoutScale.Scale(drainMax), leader.endAfterDrain)
	leader.store.StopWrites(store.Quiesced)
	drainTimer.Stop()
	leader.end()
	leader.store.SetCommitWaiter(demotedWaiter{leader.store, m.cfg.TimeoutScale})
}
