package metadata

import (
	"errors"
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/region/succession"
	"github.com/atolldb/atoll/metadata/internal/voting/fence"
	"github.com/atolldb/atoll/metadata/watch"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// startEastAndWest adds a standby region to a cluster whose first region has no name.
func startEastAndWest(t *testing.T) (east *process, west []*process) {
	east = newProcessWith(t, "east", func(*Config) {})
	east.ready()
	for i := range 3 {
		p := newProcessWith(t, fmt.Sprint("west", i), func(c *Config) { c.Region = "west" }, east.addr)
		p.ready()
		west = append(west, p)
	}
	for _, p := range west {
		p.until("all nodes", func() bool { return len(p.node.consensus.State().Cluster().MetadataNodes) == 4 })
	}
	return east, west
}

// prepareWest begins an attempt, and returns it with a state that makes west the active region.
func (p *process) prepareWest(logID string) (*succession.Attempt, *raftfsm.State) {
	p.t.Helper()
	attempt, err := p.node.succession.Prepare(p.t.Context())
	if err != nil {
		p.t.Fatal(err)
	}
	view := new(atollpb.ViewFrame)
	_ = watch.SendFullView(attempt.State, func(frame *atollpb.ViewFrame) error {
		proto.Merge(view, frame)
		return nil
	})
	view.Cluster.Regions = &atollpb.Regions{Active: "west"}
	return attempt, attempt.State.Recover(raftfsm.Recovery{
		View: view, ForkRevision: view.Revision, Revision: lineage.PromotionRevision(attempt.Highest, 1, 2), HistoryID: logID, Promotion: true,
	})
}

// acceptAlone does what a coordinator has done if it crashes after its first request to accept.
func (p *process) acceptAlone(attempt *succession.Attempt, state *raftfsm.State) {
	p.t.Helper()
	request := &atollpb.SuccessionRequest{Step: fence.Accept, LogId: p.node.consensus.LogID(), Ballot: attempt.Ballot}
	if err := p.node.consensus.TakeStep(request, state); err != nil {
		p.t.Fatal(err)
	}
}

func TestLaterAttemptFinishesAnEarlierOne(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		east, west := startEastAndWest(t)
		east.stop()
		first, firstState := west[0].prepareWest("first")
		west[2].acceptAlone(first, firstState)
		west[2].restart()
		second, secondState := west[1].prepareWest("second")
		if err := first.Commit(t.Context(), firstState); !errors.Is(err, succession.ErrOutbid) {
			t.Fatalf("the outbid attempt: %v", err)
		}
		if second.Commit(t.Context(), secondState) == nil {
			t.Fatal("a second state has won")
		}
		if err := second.Commit(t.Context(), second.Pending); err != nil {
			t.Fatal(err)
		}
		east.start()
		for _, p := range append(west, east) {
			p.until("the promoted log", func() bool { return p.node.consensus.LogID() == "first" })
			p.ready()
			if _, err := p.node.consensus.Propose(t.Context(), &raftfsm.CreateNamespace{Name: p.id}, consensus.ProposeOptions{}); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestAbandonedAttemptFreesAnAbsentNode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		_, west := startEastAndWest(t)
		west[2].acceptAlone(west[2].prepareWest("stale"))
		west[2].stop()
		attempt, _ := west[0].prepareWest("refused")
		if err := attempt.Abandon(t.Context()); err != nil {
			t.Fatal(err)
		}
		west[2].start()
		for _, p := range west {
			p.ready()
		}
		survey, err := west[2].node.succession.Survey(t.Context())
		if err != nil || survey.Pending != nil || survey.Fenced {
			t.Errorf("survey %+v, %v", survey, err)
		}
	})
}

func TestMinorityCannotPrepare(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		_, west := startEastAndWest(t)
		west[1].stop()
		west[2].stop()
		if _, err := west[0].node.succession.Prepare(t.Context()); !errors.Is(err, succession.ErrNoMajority) {
			t.Errorf("prepare: %v", err)
		}
		if err := west[0].node.consensus.CheckNotFenced(); err != nil {
			t.Error(err)
		}
	})
}

func TestDataNodeFencesNoClusterWithoutRegions(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		p := newProcessWith(t, "only", func(*Config) {})
		p.ready()
		claim := &lineage.Claim{ClusterId: p.node.ClusterID(), HistoryId: "false", PromotionId: "false", BeganRevision: 1000, Revision: 1000}
		p.node.succession.Observe(claim)
		if err := p.node.consensus.CheckNotFenced(); err != nil {
			t.Error(err)
		}
	})
}
