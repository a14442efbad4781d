package consensus

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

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
	simulate(t, func(t *testing.T) {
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
		if _, err := leader.localReadIndex(t.Context()); err == nil {
			t.Error("the leader serves a read without a quorum")
		}
		if leader.VerifyLeader(t.Context(), leader.raft.CurrentTerm()) == nil {
			t.Error("the leader would grant a lease without a quorum")
		}
		if err := standby.SafeToStop(t.Context()); err != nil {
			t.Errorf("a non-voter may not stop: %v", err)
		}
	})
}

// A removal that Raft has accepted takes effect once the disk works again, so its error must not say that nothing was changed.
func TestRemovalOnAHangingDiskIsIndeterminate(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		leader, _ := runVoter(t, voterConfig(t, "east1"))
		leader.ready()
		_, stop := addMember(t, leader, "west1", "west")
		stop()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		leader.store.mu.Lock() // Appends hang.
		err := leader.RemoveVoter(ctx, "west1", ProposeOptions{})
		leader.store.mu.Unlock()
		leader.until("the removal", func() bool { return !leader.hasNonVoters() })
		if !errors.Is(err, ErrIndeterminate) || ctx.Err() != nil {
			t.Errorf("the removal has returned %v, and its context %v", err, ctx.Err())
		}
	})
}

func TestAbsentNonVotersStopNothing(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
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
	})
}

func TestListedStandbysAllowNoMoreVoters(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		leader, _ := runVoter(t, voterConfig(t, "east1"))
		leader.ready()
		standby, _ := addMember(t, leader, "west1", "west")
		c := voterConfig(t, "east2", leader.config.ClusterAddr, standby.config.ClusterAddr)
		c.Founders = func() int { return len(c.Join) }
		r, _ := runVoter(t, c)
		r.until("its vote", func() bool { return len(r.raftVoters()) == 2 && len(r.State().Cluster().GetMetadataNodes()) == 3 })
		err := r.checkFoundersStayMajority(t.Context(), &atollpb.AddVoterRequest{NodeId: "east3"})
		if err == nil || !strings.Contains(err.Error(), "at most 1 ") {
			t.Errorf("another voter: %v", err)
		}
		for reported, want := range map[int]int{0: 0, 3: 3, 4: 3, 6: 5} {
			if got := r.withoutStandbys(raft.Server{ID: "east1"}, reported); got != want {
				t.Errorf("a peer's %d founders count as %d, want %d", reported, got, want)
			}
		}
	})
}
