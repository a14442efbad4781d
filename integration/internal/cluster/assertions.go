package cluster

import (
	"testing"
	"time"
)

// Must fails the test at once if err is not nil.
func Must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// WaitFor polls f until it returns true, and fails the test after ReadyWait.
func WaitFor(t *testing.T, f func() bool) {
	t.Helper()
	end := time.Now().Add(ReadyWait)
	for began := time.Now(); !f(); began = time.Now() {
		if time.Now().After(end) {
			t.Fatal("the condition did not become true in time")
		}
		time.Sleep(pauseAfterCheck(began))
	}
}

// pauseAfterCheck returns how long to pause after a failed check that began at the given time. The pause grows with the
// cost of the check, so that one that starts a program doesn't take the processors from the servers that it waits for.
func pauseAfterCheck(began time.Time) time.Duration {
	if simulated != nil {
		return 5 * PollEvery // Simulated time is cheaper than checks.
	}
	return min(max(4*time.Since(began), PollEvery), 25*PollEvery)
}

// Pace is called between the requests of a client that runs in the background. In a simulation it pauses, because each request costs
// processor time while the test waits for a timer.
func Pace() {
	if simulated != nil {
		time.Sleep(PollEvery)
	}
}

// MomentBetween returns a time in whole milliseconds that is later than every event before the call, and earlier than every event after it.
func MomentBetween() time.Time {
	at := time.Now().Truncate(time.Millisecond).Add(time.Millisecond)
	time.Sleep(time.Until(at.Add(time.Millisecond)))
	return at
}
