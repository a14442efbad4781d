package consensus

import (
	"context"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

func (s joinService) Follows(ctx context.Context, r *atollpb.FollowsRequest) (*atollpb.FollowsResponse, error) {
	return s.node.HandleFollows(ctx, r)
}

// addMember runs another node of a leader's cluster, and waits until it has joined.
func addMember(t *testing.T, leader *running, id, region string) (r *running, stop func()) {
	c := voterConfig(t, id, leader.config.ClusterAddr)
	c.Region = region
	r, stop = runVoter(t, c)
	r.until("its addition", func() bool { return r.hasServer(id, c.ClusterAddr) })
	return r, stop
}

func TestNonVoterConfirmsNoLeader(t *testing.T) {
	t.Parallel()
	leader, _ := runVoter(t, voterConfig(t, "east1"))
	leader.ready()
	_, stopVoter := addMember(t, leader, "east2", "")
	standby, _ := addMember(t, leader, "west1", "west")
	if _, err := standby.Read(t.Context()); err != nil {
		t.Fatal(err)
	}
	if leader.SafeToStop(t.Context()) == nil {
		t.Error("one of two voters may stop")
	}
	stopVoter()
	if _, err := leader.localReadIndex(); err == nil {
		t.Error("the leader serves a read without a quorum")
	}
	if leader.VerifyLeader(t.Context(), leader.raft.CurrentTerm()) == nil {
		t.Error("the leader would grant a lease without a quorum")
	}
	if err := standby.SafeToStop(t.Context()); err != nil {
		t.Errorf("a non-voter may not stop: %v", err)
	}
}

func TestAbsentNonVotersStopNothing(t *testing.T) {
	t.Parallel()
	c := voterConfig(t, "east1")
	c.Founders = func() int { return 1 }
	leader, _ := runVoter(t, c)
	leader.ready()
	for _, id := range []string{"west1", "west2", "west3"} {
		_, stop := addMember(t, leader, id, "west")
		if err := leader.Transfer(t.Context(), id); err == nil || !strings.Contains(err.Error(), "has no vote") {
			t.Fatalf("a transfer to %s: %v", id, err)
		}
		stop()
	}
	leader.until("their silence", func() bool { return len(leader.unresponsiveFollowers()) == 3 })
	leader.createNamespaces("shop", leader)
	if !leader.reachesMajority() {
		t.Error("the only voter is no majority")
	}
	if err := leader.RemoveVoter(t.Context(), "west1", ProposeOptions{}); err != nil {
		t.Error(err)
	}
}
