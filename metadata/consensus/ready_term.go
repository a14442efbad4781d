package consensus

import (
	"context"

	"github.com/hashicorp/raft"
)

// termBarrier is the Raft barrier by which a new leader learns that it has applied all entries of earlier terms.
//
// It may stay uncommitted for as long as the node leads, because followers whose disks hang still answer heartbeats. So all callers
// share one barrier, and each stops waiting at its own deadline.
type termBarrier struct {
	done chan struct{} // Closed once term and err are set.
	term uint64
	err  error
}

// awaitReadyTerm returns the term of this node's leadership once every entry of earlier terms has been applied.
func (n *Node) awaitReadyTerm(ctx context.Context) (uint64, error) {
	if term, ok := n.ReadyLeaderTerm(); ok {
		return term, nil
	}
	if err := n.checkNotWithdrawn(); err != nil {
		return 0, err
	}
	barrier, err := n.joinBarrier()
	if err != nil {
		return 0, err
	}
	select {
	case <-barrier.done:
		return barrier.term, barrier.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// joinBarrier returns the pending barrier, and starts one if there is none.
func (n *Node) joinBarrier() (*termBarrier, error) {
	n.barrierMu.Lock()
	defer n.barrierMu.Unlock()
	if n.barrier != nil {
		return n.barrier, nil
	}
	barrier := &termBarrier{done: make(chan struct{})}
	started := n.startRaftCall(func() {
		barrier.term, barrier.err = n.commitBarrier()
		n.barrierMu.Lock()
		n.barrier = nil
		n.barrierMu.Unlock()
		close(barrier.done)
	})
	if !started {
		return nil, ErrStopped
	}
	n.barrier = barrier
	return barrier, nil
}

func (n *Node) commitBarrier() (term uint64, err error) {
	if term, ok := n.ReadyLeaderTerm(); ok { // The previous barrier has just ended.
		return term, nil
	}
	term = n.raft.CurrentTerm()
	if err := n.awaitRaft(context.Background(), func() raft.Future { return n.raft.Barrier(enqueueWait) }); err != nil {
		return 0, err
	}
	if n.raft.CurrentTerm() != term || n.raft.State() != raft.Leader {
		return 0, errNotHere
	}
	n.readyTerm.Store(term)
	return term, nil
}

// ReadyLeaderTerm returns the current term, and reports whether this node is the leader and has applied all entries of earlier
// terms.
func (n *Node) ReadyLeaderTerm() (uint64, bool) {
	term := n.readyTerm.Load()
	if term == 0 || n.isWithdrawn() {
		return term, false
	}
	return term, n.raft.State() == raft.Leader && n.raft.CurrentTerm() == term
}
