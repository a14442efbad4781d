package move

import (
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
)

// A standby may have an arrival in its log that it has not applied yet.
func TestCopiesAreReadFromTheLog(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		s := c.nodes[2].store
		first := s.Applied().Index + 1
		incoming := placement.Copy{Phase: placement.Incoming, Move: 1, History: "h"}
		must(t, s.SetCopyState(acme, 1, placement.Copy{}, incoming))
		must(t, s.SetCopyState(acme, 1, incoming, placement.Arrive(incoming)))
		copies := map[uint64]placement.Copy{}
		must(t, replayCopies(s.Log(), first, copies))
		if len(copies) != 1 || copies[acme] != placement.Arrive(incoming) {
			t.Errorf("the log ends with the copies %v", copies)
		}
	})
}
