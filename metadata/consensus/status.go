package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Voter is a metadata node of the Raft configuration.
type Voter struct {
	ID, ClusterAddr, HTTPAddr string // HTTPAddr is empty until the node has published it in the metadata.
	Zone                      string // Empty if the node has registered none.
	Region                    string
	NonVoter                  bool // The node only receives the log, as those of a standby region do.
}

// The roles of a node.
const (
	RoleLeader    = "leader"
	RoleFollower  = "follower"
	RoleCandidate = "candidate"
	RoleShutdown  = "shutdown"
)

// Status describes a node's local Raft state.
type Status struct {
	NodeID, ClusterID    string
	Initialised          bool   // the cluster's record is in this node's state
	CatchingUp           bool   // the node leads, but has not yet applied all entries of earlier terms
	Role                 string // one of the constants above
	Term                 uint64
	LeaderID, LeaderAddr string // empty when unknown

	LastLogIndex, CommitIndex, AppliedIndex, Revision uint64

	LastContact time.Duration // time since the last contact with the leader; 0 on the leader
	Voters      []Voter
	DiskFull    bool  // while this node leads, it refuses non-essential changes
	Err         error // the error that has stopped the node, or the fault of its disk

	// A restarted node has no state until a leader tells it what is committed, unless it has a snapshot.
	wasInitialised bool
	isStandby      bool
}

var errStandbyCutOff = fmt.Errorf("%w: this node is a standby, and has no contact with the active region: see atoll status", ErrNoLeader)

// Ready returns nil when the node can serve: initialised, with a leader, not stopped.
func (s Status) Ready() error {
	switch {
	case s.Err != nil:
		return s.Err
	case s.Role == RoleShutdown:
		return ErrStopped
	case !s.Initialised && !s.wasInitialised:
		return errors.New("the cluster is not initialised")
	case s.LeaderID == "" && s.isStandby:
		return errStandbyCutOff
	case s.LeaderID == "":
		return ErrNoLeader
	case !s.Initialised:
		return errors.New("this node has restarted, and is still applying its Raft log")
	case s.CatchingUp:
		return errors.New("the metadata leader is still applying its Raft log")
	}
	return nil
}

// VoterCount returns the number of metadata nodes that count for a quorum.
func (s Status) VoterCount() (count int) {
	for _, v := range s.Voters {
		if !v.NonVoter {
			count++
		}
	}
	return count
}

// Status returns the node's status.
func (n *Node) Status() Status {
	state := n.fsm.State()
	id, addr, _ := n.Leader()
	s := Status{
		NodeID: n.config.NodeID, ClusterID: n.ClusterID(), Initialised: state.Cluster() != nil,
		Role: strings.ToLower(n.raft.State().String()), Term: n.raft.CurrentTerm(),
		LeaderID: id, LeaderAddr: addr,
		LastLogIndex: n.raft.LastIndex(), CommitIndex: n.raft.CommitIndex(),
		AppliedIndex: state.AppliedIndex(), Revision: state.Revision(), DiskFull: n.store.reserve.full.Load(), Err: n.stopError(),
	}
	if cluster := n.Committed().Cluster(); cluster != nil {
		self := metadataNode(cluster, s.NodeID)
		s.wasInitialised = true
		s.isStandby = self != nil && region.IsStandby(cluster, self.Region)
	}
	if s.Err == nil {
		s.Err = n.health.fault()
	}
	if s.Err == nil {
		s.Err = n.store.logFile.checkPresent()
	}
	if fenced := n.CheckNotFenced(); fenced != nil && s.Err == nil {
		s.Err = fenced
		s.Role = RoleFollower // Raft may go on believing that it leads.
	}
	if at := n.raft.LastContact(); s.Role != RoleLeader && !at.IsZero() {
		s.LastContact = time.Since(at)
	}
	_, caughtUp := n.ReadyLeaderTerm()
	s.CatchingUp = s.Role == RoleLeader && !caughtUp
	for _, server := range n.raftServers() {
		v := Voter{ID: string(server.ID), ClusterAddr: string(server.Address), NonVoter: lacksVote(server)}
		if m := metadataNode(state.Cluster(), v.ID); m != nil {
			v.HTTPAddr = m.HttpAddr
			v.Zone = m.Zone
			v.Region = region.Of(state.Cluster(), m.Region)
		}
		s.Voters = append(s.Voters, v)
	}
	return s
}

// raftServers returns the voters and non-voters of Raft's newest configuration.
func (n *Node) raftServers() []raft.Server {
	future := n.raft.GetConfiguration()
	if future.Error() != nil {
		return nil
	}
	return future.Configuration().Servers
}

// hasServer reports whether Raft's newest configuration has this node id at this address.
func (n *Node) hasServer(id, addr string) bool {
	return slices.ContainsFunc(n.raftServers(), func(s raft.Server) bool { return string(s.ID) == id && string(s.Address) == addr })
}

func metadataNode(c *atollpb.ClusterInfo, id string) *atollpb.MetadataNode {
	for _, m := range c.GetMetadataNodes() {
		if m.Id == id {
			return m
		}
	}
	return nil
}

// Leader returns the leader's id and cluster address; false when this node knows none.
func (n *Node) Leader() (id, addr string, ok bool) {
	if n.isWithdrawn() {
		return "", "", false
	}
	a, i := n.raft.LeaderWithID()
	return string(i), string(a), a != ""
}

// Follows reports whether the node knows a leader and can store its entries. Knowing a leader is not enough, because a
// node with a full disk rejects entries but still accepts heartbeats.
func (n *Node) Follows() bool {
	if n.health.fault() != nil { // A leader's state is still the newest, but a follower's may be stale.
		_, leads := n.ReadyLeaderTerm()
		return leads && n.reachesMajority()
	}
	_, _, ok := n.Leader()
	return ok && !n.store.refused.Load() && n.store.logFile.checkPresent() == nil
}

// leaderClient is LeaderClient for callers that need only the Consensus service.
func (n *Node) leaderClient() (atollpb.ConsensusClient, error) {
	leader, _, err := n.LeaderClient()
	return leader, err
}

// LeaderClient returns the leader's Consensus and Metadata services. It fails with ErrNoLeader when no
// leader is known, or when this node leads.
func (n *Node) LeaderClient() (atollpb.ConsensusClient, atollpb.MetadataClient, error) {
	id, addr, ok := n.Leader()
	if !ok || id == n.config.NodeID {
		return nil, nil, ErrNoLeader
	}
	conn, err := n.peers.Conn(addr)
	if err != nil {
		return nil, nil, fmt.Errorf("reach the leader: %w", err)
	}
	return atollpb.NewConsensusClient(conn), atollpb.NewMetadataClient(conn), nil
}

// Silent returns the metadata nodes that don't answer the leader's heartbeats, and for how long each has been silent.
// It fails if the leader is unreachable or doesn't support the request.
func (n *Node) Silent(ctx context.Context) (map[string]time.Duration, error) {
	if n.raft.State() == raft.Leader {
		return n.unresponsiveFollowers(), nil
	}
	leader, err := n.leaderClient()
	if err != nil {
		return nil, err
	}
	ctx, cancel := withCallWait(ctx)
	defer cancel()
	response, err := leader.ReadIndex(ctx, &atollpb.ReadIndexRequest{ClusterId: n.ClusterID(), Contacts: true})
	if err == nil && !response.Contacts {
		err = errors.New("the leader runs an earlier release that doesn't report unresponsive metadata nodes")
	}
	if err != nil {
		return nil, fmt.Errorf("the request to the leader for the list of unresponsive metadata nodes failed: %w", err)
	}
	silent := map[string]time.Duration{}
	for id, ms := range response.SilentMs {
		silent[id] = time.Duration(ms) * time.Millisecond
	}
	return silent, nil
}

// silence records when a follower last answered the leader, and when the latest heartbeat to it failed.
type silence struct{ since, failed time.Time }

// unresponsiveFollowers returns the followers that don't answer this leader, and for how long. It ignores heartbeat failures much
// older than peerWait, the time within which every heartbeat succeeds or fails. Such a failure may belong to a voter
// that has been replaced since.
func (n *Node) unresponsiveFollowers() map[string]time.Duration {
	silent := map[string]time.Duration{}
	for _, server := range n.raftServers() {
		if v, ok := n.silent.Load(string(server.ID)); ok {
			if s := v.(silence); time.Since(s.failed) < 2*peerWait {
				silent[string(server.ID)] = time.Since(s.since)
			}
		}
	}
	return silent
}
