package suffrage

import (
	"slices"
	"strconv"
	"testing"
)

func hasQuorum(servers []Server) bool {
	margin := 0
	for _, s := range servers {
		if s.Votes && s.Current {
			margin++
		} else if s.Votes {
			margin--
		}
	}
	return margin > 0
}

// From every configuration of up to six servers that has a quorum, each step keeps one, and the votes arrive if the region can take them.
func TestVotesMoveWithoutLosingTheQuorum(t *testing.T) {
	for size := 1; size <= 6; size++ {
		for bits := range 1 << (3 * size) {
			servers := make([]Server, size)
			for i := range servers {
				own := bits >> (3 * i)
				servers[i] = Server{ID: strconv.Itoa(i), Leads: i == 0, Votes: own&1 != 0, Wanted: own&2 != 0, Current: own&4 != 0}
			}
			if servers[0].Votes && servers[0].Current && hasQuorum(servers) {
				checkMove(t, servers)
			}
		}
	}
}

func checkMove(t *testing.T, start []Server) {
	servers := slices.Clone(start)
	for range len(servers) + 1 {
		action, id := Next(servers)
		for i := range servers {
			s := &servers[i]
			if action == TransferLeadership {
				s.Leads = s.ID == id
			} else if s.ID == id {
				s.Votes = action == AddVoter
			}
			if s.Leads && (!s.Votes || !s.Current) {
				t.Fatalf("from %+v, the leader becomes %+v", start, s)
			}
		}
		if !hasQuorum(servers) {
			t.Fatalf("from %+v, the quorum is lost at %+v", start, servers)
		}
	}
	if action, _ := Next(servers); action != None {
		t.Fatalf("from %+v, the changes don't end", start)
	}
	if HasCurrentMajority(start) && !IsSettled(servers) {
		t.Fatalf("from %+v, the votes stop at %+v", start, servers)
	}
}
