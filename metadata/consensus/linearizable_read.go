package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/host/stall"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Read is a linearizable read: it returns a state that contains every change acknowledged before the call.
//
// The leader takes the index of its last committed command as the read index, and then verifies that it still leads.
// The reading node, leader or follower, returns once it has applied that command. The leader's applied index would be
// too low, because a follower may have applied more and exposed a change that a later read on the leader would miss.
// The commit index covers everything that any node exposes, once the leader has applied all entries of earlier terms.
// Raft's commit index can't be awaited directly, because it also counts entries that never reach the state machine.
func (n *Node) Read(ctx context.Context) (*raftfsm.State, error) {
	ctx, cancel := withCallWait(ctx)
	defer cancel()
	for {
		changed := n.LeaderChanged()
		index, err := n.readIndex(ctx)
		if err == nil {
			if err := n.WaitApplied(ctx, index); err != nil {
				return nil, fmt.Errorf("%w: %w", ErrNoLeader, err)
			}
			return n.fsm.State(), nil
		}
		_, fenced := errors.AsType[*FencedError](err)
		if fenced || errors.Is(err, ErrStopped) || errors.Is(err, errWithdrawn) {
			return nil, err
		}
		if e := n.waitBeforeRetry(ctx, changed); e != nil {
			return nil, fmt.Errorf("%w: %w", ErrNoLeader, errors.Join(e, err))
		}
	}
}

func (n *Node) readIndex(ctx context.Context) (uint64, error) {
	if err := n.stopError(); err != nil {
		return 0, err
	}
	if err := n.checkNotWithdrawn(); err != nil {
		return 0, err
	}
	if n.raft.State() == raft.Leader {
		return n.localReadIndex(ctx)
	}
	leader, err := n.leaderClient()
	if err != nil {
		return 0, err
	}
	response, err := leader.ReadIndex(ctx, &atollpb.ReadIndexRequest{ClusterId: n.ClusterID()})
	if err != nil {
		return 0, err
	}
	return response.Index, nil
}

func (n *Node) localReadIndex(ctx context.Context) (uint64, error) {
	term, err := n.awaitReadyTerm(ctx)
	if err != nil {
		return 0, err
	}
	index, err := n.lastCommandIndex(n.raft.CommitIndex())
	if err != nil {
		return 0, err
	}
	if err := n.verifyLeaderForRead(term); err != nil {
		return 0, err
	}
	if n.raft.CurrentTerm() != term { // another node may have led in between
		return 0, errNotHere
	}
	return index, nil
}

// verifyLeaderForRead returns nil if a majority of the voters still follows this leader. Raft's own check is cheaper, but it counts the
// heartbeats of non-voters too, so a deposed leader that reaches a standby region would pass it. It also counts those that distantTransport
// has answered.
func (n *Node) verifyLeaderForRead(term uint64) error {
	if !n.spansRegions() {
		err := n.awaitRaft(context.Background(), n.raft.VerifyLeader)
		if err != nil || !n.spansRegions() { // A standby may have been added meanwhile.
			return err
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), n.config.TimeoutScale.Scale(voterPollWait))
	defer cancel()
	return n.VerifyLeader(ctx, term)
}

// awaitRaft calls ask and waits for its future. It returns ErrStopped once Close has begun or the node has failed, and ErrIndeterminate
// if ctx ends first.
//
// While the disk is faulty, Raft may be waiting for it. awaitRaft then gives up soon, and makes only one call at a time, so that
// abandoned calls don't pile up.
func (n *Node) awaitRaft(ctx context.Context, ask func() raft.Future) error {
	if err := n.checkDisk(); err != nil && n.awaited.Load() > 0 {
		return err
	}
	instance := n.raft.Load()
	answered := make(chan error, 1)
	started := n.startRaftCall(func() {
		n.awaited.Add(1)
		err := ask().Error()
		n.awaited.Add(-1)
		answered <- err
	})
	if !started {
		return ErrStopped
	}
	for {
		select {
		case err := <-answered:
			return err
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ErrIndeterminate, ctx.Err())
		case <-n.failed: // Raft may never resolve the future
			return n.stopError()
		case <-time.After(stall.Tick):
			if instance.State() == raft.Shutdown || n.raft.Load() != instance { // See retireRaft.
				return errNotHere
			}
			if err := n.checkDisk(); err != nil {
				return err
			}
		}
	}
}

// lastCommandIndex returns the index of the last command at or below a committed index.
func (n *Node) lastCommandIndex(index uint64) (uint64, error) {
	var entry raft.Log
	for applied := n.fsm.State().AppliedIndex(); index > applied; index-- {
		if err := n.logs.GetLog(index, &entry); err != nil {
			return 0, fmt.Errorf("read raft log %d: %w", index, err)
		}
		if entry.Type == raft.LogCommand {
			break
		}
	}
	return index, nil
}

// HandleReadIndex implements the Consensus.ReadIndex RPC, by which a follower gets the index for a linearizable read.
func (n *Node) HandleReadIndex(ctx context.Context, r *atollpb.ReadIndexRequest) (*atollpb.ReadIndexResponse, error) {
	if r.ClusterId != n.ClusterID() {
		return nil, status.Error(codes.InvalidArgument, ErrForeign.Error())
	}
	if n.raft.State() != raft.Leader || n.stopError() != nil {
		return nil, status.Error(codes.FailedPrecondition, errNotHere.Error())
	}
	index, err := n.localReadIndex(ctx)
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	response := &atollpb.ReadIndexResponse{Index: index, Contacts: r.Contacts}
	if r.Contacts {
		response.SilentMs = map[string]int64{}
		for id, silence := range n.unresponsiveFollowers() {
			response.SilentMs[id] = silence.Milliseconds()
		}
	}
	return response, nil
}
