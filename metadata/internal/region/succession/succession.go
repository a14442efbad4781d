// Package succession moves the metadata nodes to the Raft log that a region's promotion begins.
//
// The metadata nodes of that region first agree on the log's first state (see Attempt, and package fence). Until a majority has stored that
// state, no claim names it. So a node that meets a claim of a promoted lineage knows that the promotion has taken effect.
//
// From there on all nodes do the same, whether they are the coordinator, its peers, or nodes of another region that return months later.
// A node that meets such a claim stops at once, and stores that fact. It then starts in the new log: from the state that it has accepted, or
// else from a snapshot of any metadata node that is there already.
package succession

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/failback"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/voting/fence"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const retryEvery = time.Second

// Service runs on every metadata node.
type Service struct {
	node  *consensus.Node
	scale rpc.TimeoutScale
	log   *slog.Logger

	wake      chan struct{}
	newest    atomic.Pointer[lineage.Claim] // The newest claim of the successor's lineage, whose metadata nodes may have changed.
	preparing sync.Mutex                    // Keeps two attempts of this node from choosing the same ballot.
}

// New returns a Service. Call Run to start its background work.
func New(node *consensus.Node, scale rpc.TimeoutScale, log *slog.Logger) *Service {
	return &Service{node: node, scale: scale, log: log, wake: make(chan struct{}, 1)}
}

// Observe is told the claim of each peer, and reports whether a promotion has superseded this node. It doesn't block.
func (s *Service) Observe(peer *lineage.Claim) (superseded bool) {
	if s.believes(peer) && s.node.Supersede(peer) {
		s.newest.Store(peer)
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
	successor := s.node.Successor()
	if successor == nil {
		return false
	}
	if peer.GetPromotionId() == successor.PromotionId && peer.Revision > s.newest.Load().GetRevision() {
		s.newest.Store(peer)
	}
	return true
}

// believes reports whether a claim is evidence of a promotion. The gate lets only metadata nodes set Voter.
func (s *Service) believes(peer *lineage.Claim) bool {
	if peer.GetPromotionId() == "" {
		return false
	}
	return peer.Voter || failback.IsPlausible(s.node.Committed().Cluster(), peer)
}

// RelayedClaim returns the claim that a superseded node shows in place of its own, and otherwise nil. It names the promoted lineage, so that
// the rest of the old region stops too, even if none of its metadata nodes can reach the new one.
func (s *Service) RelayedClaim() *lineage.Claim {
	claim := vouchedFor(s.node.Successor())
	if claim != nil {
		claim.Node = s.node.NodeID()
		claim.ClusterAddr = s.node.Joiner().ClusterAddr
	}
	return claim
}

// Run works until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var polling sync.WaitGroup
	defer polling.Wait()
	polling.Go(func() {
		for retry.Sleep(ctx, retryEvery) {
			s.learnFromPeers(ctx)
		}
	})
	polling.Go(func() { s.repeatReleases(ctx) })
	logged := ""
	for ctx.Err() == nil {
		err := s.adopt(ctx)
		if err == nil {
			logged = ""
		} else if err.Error() != logged {
			logged = err.Error()
			s.log.Warn("the metadata node has stopped serving after a region's promotion, and can't join the promoted history yet", "err", err)
		}
		select {
		case <-ctx.Done():
		case <-s.wake:
		case <-time.After(retryEvery):
		}
	}
}

// adopt moves the node to its successor's log, if it has a successor.
func (s *Service) adopt(ctx context.Context) error {
	successor := s.node.Successor()
	if successor == nil {
		return nil
	}
	if err := s.node.StoreSuccessor(); err != nil {
		return err
	}
	if state, err := s.node.Accepted(successor.PromotionId); err == nil {
		return s.node.Adopt(consensus.FirstSnapshot(state), state)
	}
	addrs := slices.Concat(successor.MetadataAddrs, s.newest.Load().GetMetadataAddrs())
	slices.Sort(addrs)
	request := &atollpb.FetchStateRequest{Kind: atollpb.StateKind_STATE_KIND_SNAPSHOT, LogId: successor.PromotionId, Joiner: s.node.Joiner()}
	failure := errors.New("no metadata node with that history answers")
	for answer := range s.askAll(ctx, slices.Compact(addrs), &atollpb.SuccessionRequest{}, nil) {
		if answer.vote.GetLogId() != successor.PromotionId {
			continue
		}
		meta, state, err := s.fetch(ctx, answer.addr, request)
		if err == nil {
			return s.node.Adopt(meta, state)
		}
		failure = fmt.Errorf("fetch the promoted metadata: %w", err)
	}
	return failure
}

// learnFromPeers tells a node without a leader what it has missed: a promotion, or the end of the attempt that has fenced it. The gate isn't
// enough for the former, because a restarted node may have no claim until a leader has contacted it.
func (s *Service) learnFromPeers(ctx context.Context) {
	if _, _, hasLeader := s.node.Leader(); hasLeader || s.node.Successor() != nil {
		return
	}
	if s.node.CheckNotFenced() == nil && feature.Lineage.EnabledAt(s.node.Committed().Format()) {
		return
	}
	salvaged, err := s.node.Salvaged()
	if err != nil || len(salvaged.State.Regions()) < 2 {
		return
	}
	for answer := range s.askAll(ctx, salvaged.State.Claim().MetadataAddrs, &atollpb.SuccessionRequest{}, nil) {
		record := answer.vote.GetFence()
		logID := answer.vote.GetLogId()
		err := s.node.TakeStep(&atollpb.SuccessionRequest{Step: fence.Void, LogId: logID, Ballot: record.GetVoid()}, nil)
		if err == nil && record.GetReleased() {
			err = s.node.TakeStep(&atollpb.SuccessionRequest{Step: fence.Release, LogId: logID, Ballot: record.Promised}, nil)
		}
		if err != nil {
			s.log.Debug("can't lift the fence", "err", err)
		}
	}
}
