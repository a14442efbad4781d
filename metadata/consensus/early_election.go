package consensus

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

const (
	earlyElectionTick    = 50 * time.Millisecond
	earlyElectionStagger = 100 * time.Millisecond // Staggers the followers' elections, to avoid a split vote.
	leaderProbeTimeout   = 200 * time.Millisecond // Bounds the attempt to connect to the leader's port.
)

// runEarlyElection makes this follower start an election sooner when the leader's process is gone. Raft's heartbeat
// timeout has to allow for slow disks and busy machines. But a process whose port refuses connections will send no more
// heartbeats, and a group whose primary ran in that process can't fail over until there is a new leader. Only the
// timeouts change, not the voting rules, so an unnecessary election is safe.
func (n *Node) runEarlyElection() {
	usual := n.raft.ReloadableConfig()
	early := false
	for {
		wait := earlyElectionTick
		if !early && n.raft.State() == raft.Leader { // No election is due until a new leader has been silent for a lease.
			wait = max(wait, n.timing.Lease)
		}
		select {
		case <-n.closing:
			return
		case <-n.failed:
			return
		case <-time.After(wait):
		}
		switch {
		case !early:
			if usual = n.raft.ReloadableConfig(); n.earlyElectionDue(usual.HeartbeatTimeout) {
				next := usual
				next.HeartbeatTimeout, next.ElectionTimeout = n.timing.Lease, n.timing.Lease
				early = n.raft.ReloadConfig(next) == nil // Lowering the timeout makes a follower check it at once.
			}
		case n.raft.State() == raft.Leader, n.raft.State() == raft.Follower && time.Since(n.raft.LastContact()) < n.timing.Lease:
			early = n.raft.ReloadConfig(usual) != nil
		}
	}
}

// earlyElectionDue reports whether the leader's process is gone, and this follower has waited for its staggered delay.
func (n *Node) earlyElectionDue(heartbeat time.Duration) bool {
	_, leader := n.raft.LeaderWithID()
	silence := time.Since(n.raft.LastContact())
	if n.raft.State() != raft.Follower || leader == "" || silence < n.timing.Lease || heartbeat <= n.timing.Lease {
		return false
	}
	var others []string
	addr := ""
	for _, s := range n.raftVoters() {
		if s.ID == leader {
			addr = string(s.Address)
		} else {
			others = append(others, string(s.ID))
		}
	}
	slices.Sort(others)
	if rank := slices.Index(others, n.config.NodeID); rank < 0 || silence < n.timing.Lease+time.Duration(rank)*earlyElectionStagger {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), leaderProbeTimeout)
	defer cancel()
	conn, err := n.stream.connect(ctx, addr)
	if err == nil {
		_ = conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
