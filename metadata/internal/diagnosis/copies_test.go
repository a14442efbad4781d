package diagnosis

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm"
)

// No advice discards a copy that may be the only one, or the newest.
func TestAdviceKeepsTheOnlyCopy(t *testing.T) {
	for name, fault := range map[string]func(twoGroups){
		"the owner has not reported": func(c twoGroups) {
			c.stray(c.p2, placement.Complete, 3, 4)
			c.n1.StrayCopiesPending = true
		},
		"the owner has no copy, and another group has not reported": func(c twoGroups) {
			c.stray(c.n1, placement.Dropped, 3, 0)
			c.p2.StrayCopiesPending = true
		},
		"the owner has begun empty, and a sealed copy has turned up": func(c twoGroups) {
			c.apply(&raftfsm.AssignNamespace{ID: c.acme, Group: 1, BeginEmpty: true})
			c.stray(c.p2, placement.Complete, 3, 4)
		},
	} {
		c := newTwoGroups(t)
		fault(c)
		if found := Find(c.Input); len(found) != 1 || strings.Contains(found[0].Action, "--to 1") {
			t.Errorf("%s: %+v", name, found)
		}
	}
}
