package witness

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const commitRetryEvery = 250 * time.Millisecond

// awaitProgress returns nil once this node has given the proofs that a request asks for.
func (s *Service) awaitProgress(ctx context.Context, r *atollpb.InspectRequest) error {
	if r.GetAwaitWrite() {
		if err := s.node.CheckWrite(); err != nil {
			return err
		}
	}
	if !r.GetAwaitCommit() {
		return nil
	}
	for {
		err := s.commitNothing(ctx)
		if err == nil || !retry.Sleep(ctx, commitRetryEvery) {
			return err
		}
	}
}

// commitNothing commits a command without an effect: the service knows all that this node has received from it. It gives up when the
// leader changes, because a leader whose disk hangs never answers.
func (s *Service) commitNothing(ctx context.Context) error {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed := s.node.LeaderChanged()
	watcher.Go(func() {
		select {
		case <-changed:
			cancel()
		case <-ctx.Done():
		}
	})
	claim := s.Claim()
	if claim == nil {
		return consensus.ErrNoLeader
	}
	_, err := s.node.Propose(ctx, &raftfsm.RecordWitness{Claim: lineage.Brief(claim)}, consensus.ProposeOptions{Actor: "control", Again: true})
	if _, refused := errors.AsType[*raftfsm.Error](err); refused { // The state machine refuses a command after its commit.
		return nil
	}
	return err
}
