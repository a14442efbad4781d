package replication

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// drainMost is how long a primary that is about to promise lets what it has executed be acknowledged.
	drainMost  = 500 * time.Millisecond
	attendBeat = time.Second
)

// asked refuses a call that is meant for another node, cluster or group.
func (m *Member) asked(clusterID, nodeID string, groupID uint32) error {
	switch {
	case clusterID == "" || clusterID != m.cfg.ClusterID():
		return status.Errorf(codes.FailedPrecondition, "cluster_id: this node belongs to cluster %s", m.cfg.ClusterID())
	case nodeID != m.cfg.NodeID:
		return status.Errorf(codes.FailedPrecondition, "to_node_id: this is node %s", m.cfg.NodeID)
	case groupID != m.cfg.GroupID:
		return status.Errorf(codes.FailedPrecondition, "group_id: this node is in group %d", m.cfg.GroupID)
	}
	return nil
}

// Promise has this node take nothing more of an epoch, and tells the end of its log. If it leads that epoch, it acknowledges what it has executed first, and
// nothing from then on; it still hands on its log.
func (m *Member) Promise(ctx context.Context, r *atollpb.PromiseRequest) (*atollpb.PromiseResponse, error) {
	if err := m.asked(r.GetClusterId(), r.GetToNodeId(), r.GetGroupId()); err != nil {
		return nil, err
	}
	s := m.current.Load()
	if s == nil {
		return &atollpb.PromiseResponse{Refused: "this node has no data yet"}, nil
	}
	if at := r.GetReach(); at != nil {
		wait, cancel := context.WithTimeout(ctx, time.Duration(r.GetWaitMs())*time.Millisecond)
		defer cancel()
		if err := reach(wait, s, at); err != nil {
			return &atollpb.PromiseResponse{Refused: "this node's log hasn't reached the end of the primary's"}, nil
		}
	}
	m.abdicate(r.GetEpoch())
	if err := m.votes.end(r.GetEpoch()); err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	m.abdicate(r.GetEpoch())   // a reign that has begun meanwhile
	if m.current.Load() != s { // a full sync has ended meanwhile, with another log
		return &atollpb.PromiseResponse{Refused: "this node has just taken a full sync"}, nil
	}
	if err := s.SyncLog(); err != nil { // the next primary counts on what this one has as if it were fsynced
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	self, vote, _, _ := m.votes.state()
	log := s.Log().Summary()
	m.cfg.Logger.Info("promised to take nothing more of an epoch", "epoch", r.GetEpoch(), "log_epoch", log.End().Epoch, "last_index", log.Last)
	return &atollpb.PromiseResponse{
		Member: self.Message(), Epoch: vote.Promised - 1, HistoryId: log.History, Epochs: group.StartMessages(log.Epochs), LastIndex: log.Last,
		Opened: m.hasOpened(r.GetEpoch()),
	}, nil
}

// reach waits until a log has an entry.
func reach(ctx context.Context, s *store.Store, at *atollpb.Position) error {
	if err := s.Log().Wait(ctx, at.GetIndex()); err != nil {
		return err
	}
	if log := s.Log().Summary(); log.History != at.GetHistoryId() || log.End().Epoch != at.GetEpoch() {
		return status.Error(codes.FailedPrecondition, "the logs differ")
	}
	return nil
}

// abdicate ends acknowledging in an epoch, if this node leads it.
func (m *Member) abdicate(epoch uint64) {
	m.turns.Lock() // else the store may be another reign's by the time that it stops
	defer m.turns.Unlock()
	r := m.leader.Load()
	if r == nil || r.epoch > epoch || r.hasEnded() {
		return
	}
	late := time.AfterFunc(m.cfg.TimeoutScale.Of(drainMost), r.end) // who still waits then learns that nobody knows
	r.store.Stop(store.Quiesced)                                    // which waits for them
	late.Stop()
	r.end()
	r.store.KeptBy(demotedWaiter{r.store, m.cfg.TimeoutScale})
}

// Attend tells the metadata leader how this node is, at once and whenever that changes. The stream ends with the process.
func (m *Member) Attend(r *atollpb.AttendRequest, stream grpc.ServerStreamingServer[atollpb.AttendResponse]) error {
	if err := m.asked(r.GetClusterId(), r.GetToNodeId(), r.GetGroupId()); err != nil {
		return err
	}
	beat := time.NewTicker(attendBeat)
	defer beat.Stop()
	for {
		self, vote, _, promised := m.votes.state()
		changed := m.leaving.changed()
		a := &atollpb.AttendResponse{Member: self.Message(), Obeys: vote.Promised, Stopping: m.leaving.is(), Unfit: m.unfit()}
		if s := m.current.Load(); s != nil {
			end := s.Log().Summary().End()
			a.Written = &atollpb.Position{HistoryId: end.History, Epoch: end.Epoch, Index: end.Index}
		}
		if err := stream.Send(a); err != nil {
			return err
		}
		select {
		case <-stream.Context().Done():
			return stream.Context().Err()
		case <-promised:
		case <-changed:
		case <-beat.C:
		}
	}
}

// unfit says why this node had better not lead, empty if it may.
func (m *Member) unfit() string {
	s := m.current.Load()
	switch {
	case s == nil:
		return "it has no data yet"
	case s.Lost() != nil:
		return "its data directory was removed or replaced"
	case s.Damaged() != nil:
		return "it holds damaged data"
	case s.DiskFull():
		return "its disk is full"
	}
	return ""
}
