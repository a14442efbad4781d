package work

import (
	"sync/atomic"
	"time"
)

// yieldSkipMax bounds the time for which yields are skipped.
const yieldSkipMax = time.Millisecond

// ThrottleYields limits how much time long-running work loses by yielding the CPU. A yield lets everything else that is runnable go
// first, so on a busy machine work that yields often would hardly make progress.
//
// It returns a function that calls yield and times it. Afterwards, calls from any goroutine return without
// yielding, for skipRatio times that duration and at most for a millisecond.
func ThrottleYields(yield func(), skipRatio float64) func() {
	start := time.Now()
	var next atomic.Int64 // Time since start.
	return func() {
		began := time.Since(start)
		if began < time.Duration(next.Load()) {
			return
		}
		yield()
		now := time.Since(start)
		next.Store(int64(now + min(time.Duration(float64(now-began)*skipRatio), yieldSkipMax)))
	}
}
