package usagereport

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestDominantNamespace(t *testing.T) {
	var l nodeLoad
	now, process := time.Unix(1_800_000_000, 0), Process{Processors: 2}
	for _, step := range []struct {
		what                       string
		seconds                    int
		processMs, firstMs, restMs uint64
		want                       bool
	}{
		{"the only active tenant", 60, 1000, 900, 0, false},
		{"beside a neighbour", 60, 1000, 900, 1, true},
		{"a dip below the threshold at which it began", 60, 600, 500, 400, true},
		{"an idle node", 60, 200, 150, 1, false},
		{"the same load as in the dip", 60, 600, 500, 400, false},
		{"two busy tenants", 60, 1900, 900, 800, false},
		{"a node that is busy with compactions", 60, 1900, 50, 1, false},
		{"a neighbour that pauses", 60, 1000, 900, 0, true},
		{"a neighbour that has gone", 300, 1000, 900, 0, false},
	} {
		for range step.seconds {
			now, process.ProcessorTime = now.Add(time.Second), process.ProcessorTime+time.Duration(step.processMs)*time.Millisecond
			uses := []*atollpb.NamespaceUse{
				{NamespaceId: 1, ExecutionNsPerSecond: step.restMs * 1e6, CommandsPerSecond: step.restMs},
				{NamespaceId: 2, ExecutionNsPerSecond: step.firstMs * 1e6, CommandsPerSecond: 1},
			}
			l.update(now, process, uses, func(*atollpb.NamespaceUse) bool { return true })
		}
		if got := l.last; got.DominantMs > 45_000 != step.want || !step.want && got.DominantMs != 0 ||
			got.Busiest[0].NamespaceId != 2 || uint64(got.ProcessorMsPerSecond) != step.processMs {
			t.Errorf("%s: the load is %v", step.what, got)
		}
	}
}

// The only tenant ranks second for a while, behind a namespace that is only administered.
func TestTenantIsNotItsOwnNeighbour(t *testing.T) {
	var l nodeLoad
	now, process := time.Unix(1_800_000_000, 0), Process{Processors: 2}
	for _, tenantMs := range []uint64{1, 900, 900, 900} {
		now, process.ProcessorTime = now.Add(time.Second), process.ProcessorTime+time.Second
		uses := []*atollpb.NamespaceUse{
			{NamespaceId: 1, ExecutionNsPerSecond: 2e6, CommandsPerSecond: 1},
			{NamespaceId: 2, ExecutionNsPerSecond: tenantMs * 1e6, CommandsPerSecond: 1},
		}
		l.update(now, process, uses, func(u *atollpb.NamespaceUse) bool { return u.NamespaceId == 2 })
	}
	if l.last.DominantMs != 0 {
		t.Errorf("the load is %v", l.last)
	}
}
