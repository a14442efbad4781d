package simtest

import (
	"testing"
	"testing/synctest"
	"time"
)

// Skip advances the clock by d in one step. Only the body of Run may call it.
//
// A sleep runs every heartbeat of its period, which for a cluster takes hours for each simulated month. Skip instead acts as if all
// goroutines had been paused for d, while the wall clock and the monotonic clock went on. Afterwards each timer that has become due
// fires, and each ticker ticks once. So hourly and daily jobs run, but leases and the deadlines of running requests expire too.
func Skip(t *testing.T, d time.Duration) {
	t.Helper()
	if d <= 0 {
		t.Fatalf("can't skip %v: the duration must be positive", d)
	}
	watchdog.Reset(d + *timeout)
	end := time.Now().Add(d)
	ended := make(chan struct{})
	time.AfterFunc(d, func() { close(ended) })
	synctest.Wait()
	if err := postponeTimers(end); err != nil {
		t.Fatal(err)
	}
	<-ended
}
