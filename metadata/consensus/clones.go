package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A clone is a process that runs on a copy of a metadata directory while the original runs too. It has the original's id,
// incarnation and certificate, so it looks like a node that has moved to a new address. If both took part in Raft, one voter could
// vote twice in a term, or forget entries that it has acknowledged.
//
// The rule is that a node id belongs to the process that answers at the voter's address in the Raft configuration. Addresses can't
// tell processes apart, because one process may have two names, and a clone may advertise the original's. So each process has a
// random id (see queryProcess). The rule is checked in three places:
//
//   - Open checks it before Raft may ask for a vote, and before the data node of an `atoll server` is opened.
//   - The leader checks it before it changes a voter's address, because the clone may be unable to reach the original.
//   - A node without a leader keeps checking it. A copy that starts while the original is down is a move, and so it is the
//     original that must exit when it returns. If the copy has gone by then, the original moves back.
//
// All waits are multiplied by TimeoutScale.
const (
	// processQueryWait bounds one query. It can delay a start, if the registered address drops packets.
	processQueryWait = 500 * time.Millisecond
	// movedSilenceMin is how long a voter must have been silent before another process gets its id. It outlasts a restart by a supervisor.
	movedSilenceMin = 3 * time.Second
	cloneCheckEvery = 2 * time.Second
)

// voterAddress returns a voter's address in the newest Raft configuration, or "" if there is no such voter.
func (n *Node) voterAddress(id string) string {
	for _, server := range n.raftServers() {
		if string(server.ID) == id {
			return string(server.Address)
		}
	}
	return ""
}

// askProcess queries the process at addr. It returns the zero value unless a process answers there as the node id.
func (n *Node) askProcess(ctx context.Context, id, addr string) processAnswer {
	if addr == "" {
		return processAnswer{}
	}
	ctx, cancel := context.WithTimeout(ctx, n.config.TimeoutScale.Scale(processQueryWait))
	defer cancel()
	answer, err := n.stream.queryProcess(ctx, id, addr)
	if err != nil {
		return processAnswer{}
	}
	return answer
}

func runningElsewhere(id, addr string) string {
	return fmt.Sprintf("metadata node %q is running at %s: stop it before you start a copy of its data directory", id, addr)
}

// checkNotClone returns ErrTaken if another process answers as this node at its registered address.
func (n *Node) checkNotClone(ctx context.Context) error {
	addr := n.voterAddress(n.config.NodeID)
	holder := n.askProcess(ctx, n.config.NodeID, addr).Process
	if holder == "" || holder == n.stream.process {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrTaken, runningElsewhere(n.config.NodeID, addr))
}

// checkVoterHasMoved runs on the leader, and returns nil unless the caller would take a voter's id from another process that may
// be running. A *raftfsm.Error is final. After any other error, the caller tries again.
func (n *Node) checkVoterHasMoved(ctx context.Context, r *atollpb.AddVoterRequest) error {
	old := n.voterAddress(r.NodeId)
	if old == "" {
		return nil
	}
	refusal := &raftfsm.Error{Code: raftfsm.CodePrecondition, Field: "node_id", Message: runningElsewhere(r.NodeId, old)}
	if r.NodeId == n.config.NodeID {
		if r.ClusterAddr != n.config.ClusterAddr {
			return refusal
		}
		return nil
	}
	holder := n.askProcess(ctx, r.NodeId, old).Process
	if holder == "" {
		if n.unresponsiveFollowers()[r.NodeId] < n.config.TimeoutScale.Scale(movedSilenceMin) {
			return fmt.Errorf("metadata node %q may still be running at %s", r.NodeId, old)
		}
		return nil
	}
	caller := n.askProcess(ctx, r.NodeId, r.ClusterAddr).Process
	if caller == "" {
		return fmt.Errorf("metadata node %q can't be reached at %s", r.NodeId, r.ClusterAddr)
	}
	if caller != holder {
		return refusal
	}
	return nil
}

// watchForClone returns ErrTaken once another process turns out to have this node's id, or nil when ctx ends.
func (n *Node) watchForClone(ctx context.Context) error {
	for retry.Sleep(ctx, n.config.TimeoutScale.Scale(cloneCheckEvery)) {
		if _, _, hasLeader := n.Leader(); hasLeader || n.CheckNotFenced() != nil {
			continue
		}
		if err := n.checkNotClone(ctx); err != nil {
			return err
		}
		if err := n.reclaimAddress(ctx); errors.Is(err, ErrTaken) {
			return err
		}
	}
	return nil
}

// reclaimAddress asks to be registered at this node's address, if a leader has this voter at another one. Such a leader never contacts
// this node. A voter that was removed asks for nothing.
func (n *Node) reclaimAddress(ctx context.Context) error {
	for _, server := range n.raftServers() {
		if string(server.ID) == n.config.NodeID {
			continue
		}
		registered := n.askProcess(ctx, string(server.ID), string(server.Address)).Voters[n.config.NodeID]
		if registered != "" && registered != n.config.ClusterAddr {
			_, err := n.requestJoin(ctx, string(server.Address))
			return err
		}
	}
	return nil
}

// votersIfLeader returns the voters' addresses by node id, or nil unless this node leads. A follower's may be out of date.
func (n *Node) votersIfLeader() map[string]string {
	if _, leads := n.ReadyLeaderTerm(); !leads {
		return nil
	}
	voters := map[string]string{}
	for _, server := range n.raftServers() {
		voters[string(server.ID)] = string(server.Address)
	}
	return voters
}
