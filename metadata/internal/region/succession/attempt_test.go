package succession

import (
	"slices"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestLaterTermWins(t *testing.T) {
	votes := []*atollpb.SuccessionVote{
		{Node: "uncommitted tail", LastTerm: 2, LastIndex: 90},
		{Node: "lagging", LastTerm: 3, LastIndex: 50},
		{Node: "newest", LastTerm: 3, LastIndex: 60},
	}
	if best := slices.MaxFunc(votes, compareLogs); best.Node != "newest" {
		t.Errorf("the promotion continues the log %q", best.Node)
	}
}

func TestRecoveredLineageWinsOverLaterTerm(t *testing.T) {
	first := &atollpb.Segment{Id: 1}
	recovery := &atollpb.Segment{Id: 2, AfterRevision: 40, FirstRevision: 100, Cause: lineage.Recovery}
	abandoned := &atollpb.SuccessionVote{LastTerm: 9, LastIndex: 50, Claim: &lineage.Claim{
		Voter: true, HistoryId: "abandoned", Revision: 50, Segments: []*atollpb.Segment{first},
	}}
	recovered := &atollpb.SuccessionVote{LastTerm: 3, LastIndex: 110, Claim: &lineage.Claim{
		Voter: true, HistoryId: "recovered", Revision: 110, BeganRevision: 100, Segments: []*atollpb.Segment{first, recovery},
	}}
	if compareLogs(recovered, abandoned) <= 0 || compareLogs(abandoned, recovered) >= 0 {
		t.Error("the promotion continues a branch that a recovery has abandoned")
	}
}
