package search

import "testing"

// An aborted audit would suspend the tuning of a vector field.
func TestTryBrieflyLetsExemptWorkFinish(t *testing.T) {
	checks, finished := 0, false
	m := Meter{Check: func() error {
		checks++
		return nil
	}}
	isQuick := m.TryBriefly(func() {
		restart := m.StopClock()
		m.Spend(checkSteps)
		finished = true
		restart()
		m.Spend(checkSteps)
	})
	if isQuick || !finished || checks != 1 {
		t.Errorf("quick: %v, finished: %v, checks: %d", isQuick, finished, checks)
	}
}
