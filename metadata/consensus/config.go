package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc"
)

// Propose, Read and AddVoter return these errors, or a *raftfsm.Error.
var (
	// ErrNoLeader means that no leader was found in time. The request had no effect.
	ErrNoLeader = errors.New("no metadata leader")
	// ErrIndeterminate means that the change may or may not have been committed. Retrying with the same request id is
	// safe.
	ErrIndeterminate = errors.New("the change may or may not have happened")
	// ErrNoRoom means that the leader's disk is full. The request had no effect.
	ErrNoRoom = fmt.Errorf("%w that has room on its disk", ErrNoLeader)
	// ErrTooMuch means that too many proposals are waiting. The request had no effect.
	ErrTooMuch = errors.New("too many metadata changes at once")
	// ErrForeign means that a directory or a peer belongs to another cluster or node. Its text must never change, because data
	// nodes look for it in a refused join (membership.Discardable).
	ErrForeign = errors.New("belongs to another cluster")
	// ErrTaken means that this node's id is registered with another data directory or used by another process, or that its
	// cluster address belongs to another node.
	ErrTaken = errors.New("the node id or the cluster address is taken")
	// ErrDamage means that a file of the metadata directory is damaged.
	ErrDamage = errors.New("the metadata directory is damaged")
	// ErrFormat means that a file of the metadata directory has a format that this release can't read.
	ErrFormat = errors.New("the metadata directory has an unknown format")
	// ErrLost means that the node's files were removed or replaced while it was running. The request had no effect.
	ErrLost = errors.New("the directory of this metadata node was removed or replaced")
	// ErrStopped means that this node has stopped for good.
	ErrStopped = errors.New("the metadata node has stopped")
)

// Config configures a Node. Fields are required unless their comment gives a default.
type Config struct {
	Dir            string // exists, and belongs to this node alone
	NodeID         string
	ClusterAddr    string // advertised host:port of the cluster listener
	HTTPAddr       string // advertised host:port of the admin HTTP listener
	Zone           string // the node's availability zone; may be empty
	Region         string // empty: the cluster's first region
	Listener       net.Listener
	Join           []string // cluster addresses of metadata nodes; empty: bootstrap when Dir is new
	AdminTokenFile string   // written 0600 at bootstrap
	Log            *slog.Logger

	// DialRaft opens Raft connections to other nodes, and DialOptions configure gRPC connections. If nil, connections
	// use plain text.
	DialRaft    func(ctx context.Context, addr string) (net.Conn, error)
	DialOptions []grpc.DialOption

	// StallMax is how long the disk may hang, or fail its reads, before the node leaves the service to the other voters.
	// 0 means 5 s, multiplied by TimeoutScale.
	StallMax time.Duration
	// Timing, if set, overrides the timeouts that are otherwise chosen by the number of voters.
	Timing *Timing
	// TimeoutScale multiplies Raft's heartbeat, election and leader lease timeouts, unless Timing is set.
	TimeoutScale rpc.TimeoutScale
	// SnapshotThreshold is the number of log entries between snapshots; 0 is 16,384.
	SnapshotThreshold uint64
	// TrailingLogs is the number of log entries kept behind a snapshot; 0 is 8,192.
	TrailingLogs uint64
	// SnapshotInterval is how often SnapshotThreshold is checked; 0 means 15 s.
	SnapshotInterval time.Duration

	// Machine has the node's files. The zero value is the real one.
	Machine machine.Machine

	// Founders returns how many nodes would found a new cluster after losing their disks, or 0 if this node would take no part
	// in that. It may be nil.
	Founders func() int
}

// Timing holds Raft's timeouts.
type Timing struct {
	Heartbeat time.Duration // a follower that gets no heartbeat for this long becomes a candidate
	Election  time.Duration
	Lease     time.Duration // a leader without a quorum for this long steps down
	Commit    time.Duration // interval of an idle leader's appends
}

// fastTiming returns the timeouts for a single voter, and clusterTiming those for several voters. grownTiming is for a
// node that started as the only voter and was then joined by others. It applies until the node restarts, because Raft
// can't change the leader lease while it runs. Raft sends heartbeats at a tenth of the heartbeat timeout.
func fastTiming() Timing {
	return Timing{250 * time.Millisecond, 250 * time.Millisecond, 250 * time.Millisecond, 10 * time.Millisecond}
}
func clusterTiming() Timing {
	return Timing{time.Second, time.Second, 500 * time.Millisecond, 50 * time.Millisecond}
}
func grownTiming() Timing {
	return Timing{600 * time.Millisecond, 600 * time.Millisecond, 250 * time.Millisecond, 10 * time.Millisecond}
}

// scaled returns the timing with its timeouts scaled. Commit is an interval, not a timeout, and stays.
func (t Timing) scaled(s rpc.TimeoutScale) Timing {
	return Timing{s.Scale(t.Heartbeat), s.Scale(t.Election), s.Scale(t.Lease), t.Commit}
}

const (
	proposalsMax       = 4096             // pending proposals on one node
	peerWait           = 10 * time.Second // I/O timeout of the Raft transport
	callWait           = 10 * time.Second // timeout of Propose and Read if the context has no deadline
	enqueueWait        = 2 * time.Second
	retryWait          = 50 * time.Millisecond
	closeWait          = 5 * time.Second // how long Close waits for Raft, which may hang on a failed disk
	reconcileWait      = time.Second
	reserveRefillEvery = time.Second // Interval between attempts to regrow the ballast file, which reserves disk space.
	snapshotsRetained  = 2
	closeSnapshotMin   = 2048 // Close takes a snapshot if this many entries were applied since the last snapshot.
)

func (c *Config) raftConfig(timing Timing) *raft.Config {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(c.NodeID)
	rc.HeartbeatTimeout, rc.ElectionTimeout = timing.Heartbeat, timing.Election
	rc.LeaderLeaseTimeout, rc.CommitTimeout = timing.Lease, timing.Commit
	rc.BatchApplyCh = false // a buffered proposal is never answered if Raft shuts down before it is taken
	rc.MaxAppendEntries = 256
	rc.TrailingLogs = cmp.Or(c.TrailingLogs, 8192)
	rc.SnapshotThreshold = cmp.Or(c.SnapshotThreshold, 16_384)
	rc.SnapshotInterval = cmp.Or(c.SnapshotInterval, 15*time.Second)
	rc.NoLegacyTelemetry = true
	rc.Logger = newRaftLogger(c.Log)
	return rc
}
