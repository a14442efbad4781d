package control

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// A primary that continues in a new epoch is known to have lost nothing, unless its machine has restarted.
func TestLossOfTheSamePrimary(t *testing.T) {
	for name, rebooted := range map[string]bool{"promised": false, "rebooted": true} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				for _, id := range []string{"b", "c"} {
					r.do(r.change(group.Change{Kind: group.Remove, Member: r.nodes[id].member, Operator: true}))
				}
				fc, end := r.leads()
				defer end()
				r.leases(fc, 2*time.Second)
				a, epoch := r.nodes["a"], r.record().Epoch
				if rebooted {
					a.kill()
					a.is(func() { a.member.Boot = "2" })
					a.start()
					r.registers("a")
				} else {
					a.is(func() { a.vote = a.vote.Fence(epoch) })
				}
				r.until("the next epoch", func() bool { return r.record().Epoch > epoch })
				s := &GroupState{}
				if fc.fillGroupState(s); s.Last.GetTo() != "a" || s.Last.Lost != 0 || s.Last.LostExact == rebooted {
					t.Errorf("the last failover is %v", s.Last)
				}
				r.settles(fc)
			})
		})
	}
}
