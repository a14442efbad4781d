package bubbletest

import (
	"sync"
	"testing"
	"time"
)

// With more than one processor and the race detector, this test would crash within milliseconds. Run must prevent that.
func TestTimersFireAtOnce(t *testing.T) {
	Run(t, func(*testing.T) {
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() {
				for range 50_000 {
					<-time.NewTimer(0).C
				}
			})
		}
		all.Wait()
		ran := false
		go func() { ran = true }()
		if Wait(); !ran {
			t.Error("it hasn't waited for a goroutine that could run")
		}
	})
}
