package guess

import "time"

// Deprecated: Use RecordFailure.
func (g *Guard) Failed(remote, name string, now time.Time) (wait time.Duration, cut bool) {
	return g.RecordFailure(remote, name, now)
}

// Deprecated: Use EndDelay.
func (g *Guard) Waited(remote string) { g.EndDelay(remote) }
