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
	for end := time.Now().Add(ReadyWait); !f(); time.Sleep(PollEvery) {
		if time.Now().After(end) {
			t.Fatal("it did not come true in time")
		}
	}
}

// MomentBetween returns a time in whole milliseconds that is later than every event before the call, and earlier than every event after it.
func MomentBetween() time.Time {
	at := time.Now().Truncate(time.Millisecond).Add(time.Millisecond)
	time.Sleep(time.Until(at.Add(time.Millisecond)))
	return at
}
