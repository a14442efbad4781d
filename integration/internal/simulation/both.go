package simulation

import "testing"

// RunBoth runs body in simulation, and then with real processes in the tiers that realTiers doesn't skip.
func RunBoth(t *testing.T, realTiers func(testing.TB), body func(*testing.T)) {
	t.Run("simulation", func(t *testing.T) { Run(t, body) })
	t.Run("real processes", func(t *testing.T) {
		realTiers(t)
		body(t)
	})
}
