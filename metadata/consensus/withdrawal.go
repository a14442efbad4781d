package consensus

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/host/stall"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// voterPollWait is how long the other voters have to say whether they are healthy, before TimeoutScale.
const voterPollWait = time.Second

// errWithdrawn refuses a request while the node is withdrawn. The request had no effect.
var errWithdrawn = errors.New("it has left the service to the other metadata nodes until its disk works again")

// runWithdrawal withdraws this node from the service while its disk is faulty and the other voters can do without it.
//
// Raft's heartbeats don't need the disk, so a leader whose disk hangs would stay the leader and commit nothing. It can't transfer
// its leadership or step down, because Raft's main goroutine is the one that waits for the disk. Exiting doesn't help either: a
// process that waits in the kernel may keep its ports, and the process may also run a data node on a healthy disk.
//
// A withdrawn node therefore closes its Raft connections, and neither makes nor accepts new ones. To Raft that is a network
// partition, which is always safe: the others elect a leader, and this node can't be elected. Raft may go on believing that it
// leads, so Leader and ReadyLeaderTerm deny it. That ends the controllers, and sends the data nodes to other metadata nodes.
//
// Without a healthy majority of other voters, nobody could be elected. The node then stays, or returns, because leases, reports
// and watch streams need no disk. That covers a single voter, and voters whose shared storage has stalled.
func (n *Node) runWithdrawal(ctx context.Context) {
	for retry.Sleep(ctx, stall.Tick) {
		replaceable := n.health.fault() != nil && n.othersAreHealthyMajority(ctx)
		fault := n.health.fault() // The disk may have recovered during the poll.
		withdraw := replaceable && fault != nil
		if n.withdrawn.Swap(withdraw) == withdraw {
			continue
		}
		n.updateConnections()
		// Log last, because the log may be a file on the same disk.
		if withdraw {
			n.log.Error("the metadata node withdraws, and leaves the service to the others until its disk works again", "err", fault)
		} else {
			n.log.Warn("the metadata node takes part again", "disk_works", fault == nil)
		}
	}
}

// othersAreHealthyMajority reports whether the other voters can elect a leader and commit without this node. Their terms don't matter.
func (n *Node) othersAreHealthyMajority(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, n.config.TimeoutScale.Scale(voterPollWait))
	defer cancel()
	healthy, voters := n.pollVoters(ctx, 0, false, func(r *atollpb.FollowsResponse) bool { return r != nil && !r.Unreliable })
	return healthy > voters/2
}

// isWithdrawn reports whether the node stays out of Raft, because of its disk or because it is fenced.
func (n *Node) isWithdrawn() bool { return n.withdrawn.Load() || n.CheckNotFenced() != nil }

// updateConnections closes or allows Raft's connections, after the result of isWithdrawn may have changed.
func (n *Node) updateConnections() {
	n.fence.connectionsMu.Lock()
	defer n.fence.connectionsMu.Unlock()
	n.stream.setDisconnected(n.isWithdrawn())
	n.announceLeaderChange()
}

// checkNotWithdrawn returns a *FencedError, or an error that names this node and wraps errWithdrawn, while the node is withdrawn.
func (n *Node) checkNotWithdrawn() error {
	if err := n.CheckNotFenced(); err != nil {
		return err
	}
	if !n.withdrawn.Load() {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrNoLeader, &DiskFaultError{NodeID: n.config.NodeID, Err: errWithdrawn})
}

// reachesMajority reports whether this leader and the followers that answer its heartbeats are a majority. Raft doesn't check that
// while it waits for the disk, so it may not know that the others have elected another leader.
func (n *Node) reachesMajority() bool {
	voters := len(n.raftVoters())
	silent := n.unresponsiveFollowers()
	maps.DeleteFunc(silent, func(id string, _ time.Duration) bool { return n.isNonVoter(id) })
	return voters-len(silent) > voters/2
}
