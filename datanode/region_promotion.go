package datanode

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/datanode/internal/shard/move"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/host/stall"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// Fence stops the node's view and log for the promotion of its region, or lets them continue.
func (s historyServer) Fence(ctx context.Context, r *atollpb.DataFence) (*atollpb.DataFenceResponse, error) {
	if r.Ballot == nil || r.BeganRevision == 0 {
		return nil, status.Error(codes.InvalidArgument, "a fence needs a ballot and a history")
	}
	if err := s.n.fence.Set(r); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	if err := s.n.member.Reconcile(ctx); err != nil {
		return nil, status.FromContextError(err).Err()
	}
	if r.Released {
		s.n.cfg.Log.Info("continues, because the region's promotion was given up", "coordinator", r.Ballot.Node)
		return &atollpb.DataFenceResponse{}, nil
	}
	if data := s.n.member.Store(); data != nil {
		if err := data.SyncLog(); err != nil { // The plan relies on the end of the log, also after a power cut.
			return nil, status.Error(codes.Unavailable, err.Error())
		}
	}
	s.n.cfg.Log.Warn("fenced for the region's promotion", "coordinator", r.Ballot.Node, "revision", s.n.views.Revision())
	return &atollpb.DataFenceResponse{}, nil
}

// rehearseFence does what Fence needs of the disk and of the replication, without stopping anything.
func (n *Node) rehearseFence(ctx context.Context) error {
	if err := errors.Join(stall.CheckWrite(n.cfg.Machine, n.cfg.Dir), n.member.Reconcile(ctx)); err != nil {
		return err
	}
	if data := n.member.Store(); data != nil {
		return data.SyncLog()
	}
	return nil
}

// candidacy describes a store to the coordinator of a promotion.
func (n *Node) candidacy(s *store.Store) *atollpb.Candidacy {
	copies, err := move.CopiesAtLogEnd(s)
	if err != nil { // Without a log the node is no candidate, but its view still counts.
		return &atollpb.Candidacy{Unfit: noteOf(err.Error())}
	}
	log := s.Log().EpochSummary()
	c := &atollpb.Candidacy{
		HistoryId: log.History, Epochs: group.StartMessages(log.Epochs), LastIndex: log.Last, Unfit: noteOf(readOnly(s)), Copies: copies,
	}
	if reached := n.member.ReachedTime(); !reached.IsZero() {
		c.ReachedMs = reached.UnixMilli()
	}
	return c
}
