package outage

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// An hour-long outage with six failures per second is logged in a few lines, whose counts cover the failures up to the last
// line. The next outage is logged at once.
func TestTeller(t *testing.T) {
	var o Teller
	now := time.Unix(1000, 0)
	begin, all := now, 0
	var at []time.Duration
	const every = time.Second / 6
	for now.Sub(begin) < time.Hour {
		if tell, times := o.RecordFailure(now, "a"); tell {
			at, all = append(at, now.Sub(begin).Round(time.Second)), all+times
		}
		now = now.Add(every)
	}
	if want := []time.Duration{0, 5 * time.Second, 15 * time.Second, 35 * time.Second}; len(at) > 14 || len(at) < 8 || !slices.Equal(at[:4], want) {
		t.Errorf("told at %v", at)
	}
	if failures := int(time.Hour / every); all > failures || all < failures*3/4 {
		t.Errorf("%d of %d failures were counted", all, failures)
	}
	now = now.Add(time.Hour)
	if tell, times := o.RecordFailure(now, "a"); !tell || times != 1 {
		t.Errorf("the next outage: told %v, %d times", tell, times)
	}
	logged := 0
	for i := range 100 { // within a second
		if tell, _ := o.RecordFailure(now.Add(time.Duration(i)*time.Millisecond), fmt.Sprint("kind ", i/2)); tell {
			logged++
		}
	}
	if logged != kindsMax-1 {
		t.Errorf("told %d times of 50 other kinds", logged)
	}
}
