package succession

import (
	"slices"
	"testing"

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
