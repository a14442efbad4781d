package control

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// A primary that is alone in the in-sync set can't be replaced, so it is not asked to end its epoch. After such a
// promise it would need the metadata quorum to write again.
func TestOnlyMemberKeepsItsEpoch(t *testing.T) {
	for _, fault := range []string{"no lease requests", "killed"} {
		t.Run(fault, func(t *testing.T) {
			inRig(t, func(r *rig) {
				for _, id := range []string{"b", "c"} {
					r.do(r.change(group.Change{Kind: group.Remove, Member: r.nodes[id].member, Operator: true}))
				}
				fc, end := r.leads()
				defer end()
				r.leases(fc, 2*time.Second)
				a, epoch, s := r.nodes["a"], r.record().Epoch, &GroupState{}
				if fault == "killed" {
					a.kill()
					time.Sleep(time.Minute)
					if fc.fillGroupState(s); s.Stuck == "" {
						t.Errorf("the state doesn't say that the group waits for its primary: %v", s)
					}
					a.start()
				}
				time.Sleep(time.Minute)
				if fc.fillGroupState(s); r.record().Epoch != epoch || a.promised() > epoch || s.Stuck != "" {
					t.Errorf("epoch %d, was %d; the primary obeys %d; the state is %v", r.record().Epoch, epoch, a.promised(), s)
				}
				r.settles(fc)
			})
		})
	}
}
