package control

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestShardsAreSpreadByRoom(t *testing.T) {
	groups := []*atollpb.Group{{Id: 1, Primary: "a"}, {Id: 2, Primary: "b"}}
	node := func(id string, free uint64) Report {
		return Report{Live: true, NodeReport: &atollpb.NodeReport{NodeId: id, Disk: &atollpb.DiskUse{FreeBytes: free << 30, CapacityBytes: 1 << 40}}}
	}
	for _, tt := range []struct {
		free                    uint64 // Of group 1. Group 2 has 100.
		placed, count, inGroup1 int
	}{{90, 0, 2, 1}, {90, 0, 256, 128}, {300, 0, 8, 6}, {1, 0, 8, 0}, {100, 2, 4, 1}} {
		got := spreadByRoom(groups, []Report{node("a", tt.free), node("b", 100)}, GroupChoice{Count: tt.count, Placed: map[uint32]int{1: tt.placed}})
		if n := len(slices.DeleteFunc(got, func(g uint32) bool { return g != 1 })); n != tt.inGroup1 {
			t.Errorf("%+v: group 1 got %d shards", tt, n)
		}
	}
}

func TestPastUsageAndPressureOfShards(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newUsageLeader(t)
		l.do(&raftfsm.CreateGroup{ID: 2})
		l.register("p2", 2)
		a, b := l.do(&raftfsm.ReserveShardID{}), l.do(&raftfsm.ReserveShardID{})
		limits := []raftfsm.SetLimit{{Kind: raftfsm.LimitKeys, Soft: 49, Hard: 100}}
		id := l.do(&raftfsm.CreateNamespace{Name: "wide", Limits: limits, Shards: []raftfsm.NewShard{{ID: placement.ShardID(a), Group: 1}, {ID: placement.ShardID(b), Group: 2}}})
		other := l.do(&raftfsm.CreateNamespace{Name: "other", Limits: limits})
		report := func(node string, shards ...*atollpb.ShardUse) []*atollpb.UsagePoint {
			l.report(node, false, &atollpb.NamespaceUse{NamespaceId: id, Shards: shards, Activity: &atollpb.NamespaceActivity{Commands: 1}})
			l.report("n1", false, &atollpb.NamespaceUse{NamespaceId: other, Keys: 90})
			return l.localPastUsage(id)
		}
		if points := report("n1", &atollpb.ShardUse{ShardId: a, Keys: 2}, &atollpb.ShardUse{ShardId: b, Keys: 7}); points != nil {
			t.Errorf("the past usage has a part of the namespace: %v", points)
		}
		if points := report("p2", &atollpb.ShardUse{ShardId: b, Keys: 48}); len(points) == 0 || points[len(points)-1].Keys != 50 {
			t.Errorf("the past usage is %v, want 50 keys", points)
		}
		if got := l.localNamespacesByPressure(&atollpb.PressureQuery{Limit: 2}); !slices.Equal(got, []uint64{id, other}) {
			t.Errorf("the order is %v, want the namespace with a nearly full shard first", got)
		}
		var log strings.Builder
		l.log = slog.New(slog.NewTextHandler(&log, nil))
		if l.logSoftLimits(); !strings.Contains(log.String(), "limit=keys keys=50") {
			t.Errorf("the log has %q", &log)
		}
	})
}
