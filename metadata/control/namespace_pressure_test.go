package control

import (
	"slices"
	"testing"
	"time"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// usageLeader is a leader whose Controller doesn't run, with data nodes that are only records and reports.
type usageLeader struct {
	*Controller
	t      *testing.T
	timeMs int64
}

func newUsageLeader(t *testing.T) *usageLeader {
	c, _ := sizingLeader(t)
	c.config.TimeoutScale = 1000 // The data nodes stay live between their reports.
	l := &usageLeader{Controller: c, t: t}
	l.register("n1", 1)
	return l
}

func (l *usageLeader) do(command raftfsm.Command) uint64 {
	l.t.Helper()
	result, err := l.node.Propose(l.t.Context(), command, consensus.ProposeOptions{})
	must(l.t, err)
	return result.NamespaceID
}

func (l *usageLeader) register(node string, group uint32) {
	l.do(&raftfsm.RegisterNode{
		NodeID: node, Incarnation: "i", Boot: newID(), NewHistoryID: newID(), RESPAddr: node + ".test:6379", ClusterAddr: node + ".test:7379",
		FormatVersion: rpc.FormatNewest, Group: group,
	})
}

// report sends a report that covers one second. begin says that the node has restarted.
func (l *usageLeader) report(node string, begin bool, uses ...*atollpb.NamespaceUse) {
	l.t.Helper()
	l.timeMs++
	_, err := l.HandleReport(l.t.Context(), &atollpb.ReportRequest{ClusterId: l.node.ClusterID(), Report: &atollpb.NodeReport{
		NodeId: node, Incarnation: "i", FormatVersion: rpc.FormatNewest, TimeMs: l.timeMs, ActivityMs: 1000, UsesBegin: begin, NamespaceUses: uses,
	}})
	must(l.t, err)
}

// Every scrape of the metrics asks for the namespaces at a limit. That must not make the leader score each report.
func TestRankingIsUpdatedOnlyWhileItIsWatched(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newUsageLeader(t)
		id := l.do(&raftfsm.CreateNamespace{Name: "a", Limits: []raftfsm.SetLimit{{Kind: raftfsm.LimitKeys, Hard: 10}}})
		// scored reports a number of keys, and returns whether the ranking has them after the next tick at now.
		scored := func(keys uint64, now time.Time) bool {
			l.report("n1", false, &atollpb.NamespaceUse{NamespaceId: id, Keys: keys})
			l.maintainRanking(now)
			return slices.Contains(l.ranker.ranking.AtLimit(), id) == (keys == 10)
		}
		l.report("n1", true)
		l.localNamespacesAtLimit()
		if scored(10, time.Now()) {
			t.Error("the diagnosis has started updates in the background")
		}
		if got := l.localNamespacesAtLimit(); !slices.Equal(got, []uint64{id}) {
			t.Errorf("%v are at a limit, want %d", got, id)
		}
		l.localNamespacesByPressure(&atollpb.PressureQuery{Limit: 1})
		if !scored(1, l.ranker.orderedAt) {
			t.Error("the ranking is not updated while it is watched")
		}
		if scored(10, time.Now().Add(rankingWarmMax)) {
			t.Error("the updates in the background don't end")
		}
		l.maintainRanking(time.Now().Add(rankingIdleMax))
		l.report("n1", false, &atollpb.NamespaceUse{NamespaceId: id, Keys: 2})
		if l.ranker.ranking != nil || l.rescore != nil {
			t.Error("an unused ranking stays in memory")
		}
	})
}
