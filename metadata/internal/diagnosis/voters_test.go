package diagnosis

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestAdviceFitsAWithdrawnVoter(t *testing.T) {
	const fault = "its disk has not responded for 6s"
	health := &atollpb.MetadataHealth{Stopped: fault}
	for _, voter := range []Voter{
		{ID: "m3"},
		{ID: "m3", Silent: time.Minute},
		{ID: "m3", Reached: true, Health: health},
	} {
		c := newCluster(t)
		c.Voters[2] = voter
		found := Find(c.Input)
		if len(found) != 1 || !strings.Contains(found[0].Action, "--data-dir") || strings.Contains(found[0].Summary, fault) != voter.Reached {
			t.Errorf("for %+v, the problems are %+v", voter, found)
		}
	}
}
