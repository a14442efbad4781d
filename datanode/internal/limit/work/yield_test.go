package work

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/bubbletest"
)

// After a slow yield, the caller runs for its share of that time, but for no more than a millisecond.
func TestSlowYieldSkipsTheNextOnes(t *testing.T) {
	for _, c := range []struct {
		ratio         float64
		took, skipped time.Duration
	}{
		{1, 300 * time.Microsecond, 300 * time.Microsecond},
		{0.5, 300 * time.Microsecond, 150 * time.Microsecond},
		{1, time.Second, time.Millisecond},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			yields := 0
			yield := ThrottleYields(func() {
				yields++
				time.Sleep(c.took)
			}, c.ratio)
			yield()
			time.Sleep(c.skipped - time.Nanosecond)
			if yield(); yields != 1 {
				t.Errorf("has yielded again before %s", c.skipped)
			}
			time.Sleep(time.Nanosecond)
			if yield(); yields != 2 {
				t.Errorf("hasn't yielded again after %s", c.skipped)
			}
		})
	}
}
