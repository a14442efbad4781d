package metadata

import "testing"

// When the leader's process is gone, the followers don't wait for their heartbeat timeout, which is an hour here.
func TestLeaderIsGone(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		ps := newSteadyCluster(t)
		ps[0].kill()
		ps[1].until("another leader", func() bool { return leaderOf(ps) != nil })
	})
}
