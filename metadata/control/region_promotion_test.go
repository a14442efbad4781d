package control

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

func TestForcedPrimaryOfAnOrphan(t *testing.T) {
	g := &atollpb.Group{Id: 1, MinDataRevision: 100}
	group.Record{History: "current", Primary: group.Member{Node: "lost"}}.Orphan(100).WriteProto(g)
	for _, c := range []struct {
		metadata, history string
		epoch             uint64
		allowed           bool
	}{
		{"a1-20 M100-101", "other", 5, true},
		{"a1-20 V50-60 M100-101", "current", 5, true},
		{"a1-20 V50-60 M100-101", "other", 50, true},
		{"a1-20 V50-60 M100-101", "other", 5, false},
		{"a1-20 P50-60 M100-101", "other", 5, false},
	} {
		end := &atollpb.Position{HistoryId: c.history, Epoch: c.epoch}
		report := Report{Live: true, NodeReport: &atollpb.NodeReport{NodeId: "n", State: atollpb.NodeState_NODE_STATE_LOADING, Written: end}}
		err := checkNewPrimary(lineagetest.View(c.metadata).Cluster, g, []Report{report}, "n", true, time.Second)
		if (err == nil) != c.allowed {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
