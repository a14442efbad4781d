package metadata

import "testing"

// TestLeaderIsGone: the others needn't wait for heartbeats that can't come, which would take them an hour here.
func TestLeaderIsGone(t *testing.T) {
	t.Parallel()
	ps := newSteadyCluster(t)
	ps[0].kill()
	ps[1].until("another leader", func() bool { return leaderOf(ps) != nil })
}
