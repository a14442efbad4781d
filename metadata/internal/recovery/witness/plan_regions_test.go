package witness

import (
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

func TestRecoveryChoosesAStandbyOnlyForALongerLog(t *testing.T) {
	for standbyEpoch, want := range map[uint64]string{15: "near", 16: "far"} {
		p := planFor(holder("near", original, 15), holder("losing", regrown, 25), holder("far", original, standbyEpoch))
		p.view.Nodes = []*atollpb.Node{{Id: "far", Region: "west"}, {Id: "losing"}, {Id: "near"}}
		g := &atollpb.Group{Id: 1, Primary: "losing", Replicas: []string{"far", "near"}}
		if err := p.settleGroup(g); err != nil {
			t.Fatal(err)
		}
		p.markStandbys(g)
		record, _ := group.RecordOf(g)
		if g.Primary != want || !record.IsStandby("far") {
			t.Errorf("with the standby in epoch %d, the group is %v", standbyEpoch, g)
		}
	}
}
