package outage

import (
	"testing"
	"time"
)

func TestOneProbeAtATimeDuringLongOutage(t *testing.T) {
	var tracker Tracker
	now := time.Unix(1, 0)
	expect := func(when string, at Term, want bool) {
		t.Helper()
		end, first := tracker.BeginProbe(at, now, time.Second)
		defer end()
		if _, second := tracker.BeginProbe(at, now, time.Second); !first || second != want {
			t.Errorf("%s: two callers may probe: %t and %t", when, first, second)
		}
	}
	tracker.RecordRefusal(Term{}, now, time.Second)
	expect("at the beginning", Term{}, true)
	now = now.Add(time.Second)
	tracker.RecordRefusal(Term{}, now, time.Second)
	expect("after the limit", Term{}, false)
	expect("after the first probe", Term{}, false)
	expect("with a new primary", Term{epoch: 1}, true)
	tracker.End()
	expect("afterwards", Term{}, true)
}
