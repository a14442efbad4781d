package consensus

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// leaderOfTwo returns a node without background tasks, whose Raft instance goes on leading, as it does while it waits for the disk.
func leaderOfTwo(t *testing.T) *Node {
	t.Helper()
	r := run(t, testConfig(t, t.TempDir()))
	r.ready()
	config := raft.DefaultConfig()
	config.LocalID = "meta1"
	config.LogLevel = "off"
	config.HeartbeatTimeout = time.Hour
	config.ElectionTimeout = time.Hour
	config.LeaderLeaseTimeout = time.Hour
	logs := raft.NewInmemStore()
	addr, transport := raft.NewInmemTransport("")
	instance, err := raft.NewRaft(config, &raft.MockFSM{}, logs, logs, raft.NewInmemSnapshotStore(), transport)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = instance.Shutdown().Error() })
	n := &Node{config: r.config, fsm: r.fsm, store: r.store, proposals: make(chan struct{}, 1)}
	n.raft.Store(instance)
	n.clusterID.Store(new(r.ClusterID()))
	alone := raft.Configuration{Servers: []raft.Server{{ID: config.LocalID, Address: addr}}}
	if err := errors.Join(instance.BootstrapCluster(alone).Error(), n.startElectionNow()); err != nil {
		t.Fatal(err)
	}
	<-instance.LeaderCh()
	n.readyTerm.Store(instance.CurrentTerm())
	instance.AddVoter("meta2", "absent", 0, 0)
	for len(n.raftVoters()) < 2 {
		time.Sleep(time.Millisecond)
	}
	return n
}

func TestStalledLeaderThatIsCutOffIsNotCurrent(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := leaderOfTwo(t)
		n.health.recordTick(time.Minute)
		if !n.Follows() {
			t.Error("a leader that reaches a majority doesn't count as current")
		}
		n.silent.Store("meta2", silence{since: time.Now(), failed: time.Now()})
		if n.Follows() {
			t.Error("a leader that reaches no majority counts as current")
		}
	})
}

func TestWithdrawnLeaderTakesNoProposal(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := leaderOfTwo(t)
		n.withdrawn.Store(true)
		command := &raftfsm.CreateNamespace{Name: "shop"}
		if _, err := n.Propose(t.Context(), command, ProposeOptions{}); !errors.Is(err, errWithdrawn) {
			t.Errorf("its own proposal: %v", err)
		}
		data, err := n.fsm.Encode(raftfsm.Proposal{Command: command})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := withCallWait(t.Context())
		defer cancel()
		_, err = n.HandlePropose(ctx, &atollpb.ProposeRequest{ClusterId: n.ClusterID(), Command: data})
		if status.Code(err) != codes.FailedPrecondition {
			t.Errorf("a forwarded proposal: %v", err)
		}
	})
}
