package diagnosis

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestFindMoveDelays(t *testing.T) {
	running := func(p *atollpb.MoveProgress) func(twoGroups) {
		return func(c twoGroups) {
			c.apply(&raftfsm.OpenMove{MoveRef: raftfsm.MoveRefOf(c.State.Namespace(c.acme))})
			p.NamespaceId, p.MoveId = c.acme, c.State.Namespace(c.acme).Placement.Move.Id
			c.n1.Moves = []*atollpb.MoveProgress{p}
		}
	}
	for name, tt := range map[string]struct {
		fault func(twoGroups)
		want  string // A pattern for the code, summary and action of all problems.
	}{
		"a burst of writes": {running(&atollpb.MoveProgress{BehindMs: 2000}), ""},
		"behind": {
			running(&atollpb.MoveProgress{BehindMs: 20_000, BytesPerSecond: 1 << 20}),
			"move_behind: its move to group 2 can't catch up: copying at up to 1MiB per second, .* for 20s; .*atoll ns move acme --rate.*",
		},
		"disconnected": {
			running(&atollpb.MoveProgress{BehindMs: 20_000, DisconnectedMs: 20_000}),
			"move_blocked: its move to group 2 has had no connection to the primary of group 2 for 20s; .*",
		},
		"a draining target": {
			func(c twoGroups) { c.apply(&raftfsm.ConfigureGroup{GroupID: 2, Draining: raftfsm.On}) },
			"move_blocked: its move to group 2 can't start, because group 2 is being evacuated; .*",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTwoGroups(t)
			c.requestMove()
			tt.fault(c)
			var got strings.Builder
			for _, p := range Find(c.Input) {
				fmt.Fprintf(&got, "%s: %s; %s\n", p.Code, p.Summary, p.Action)
			}
			if !regexp.MustCompile("^" + tt.want + "\n?$").MatchString(got.String()) {
				t.Errorf("found %q, want %q", &got, tt.want)
			}
		})
	}
}
