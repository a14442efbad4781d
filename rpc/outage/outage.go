// Package outage rate-limits log messages about an operation that keeps failing.
package outage

import (
	"slices"
	"time"
)

const (
	pauseMin = 5 * time.Second
	pauseMax = 10 * time.Minute
	kindsMax = 8
	quietMin = time.Minute // A failure starts a new outage if the previous failure is older than this.
)

// Teller decides which failures of one operation are logged: the first of an outage, then one after 5 s, 10 s and so
// on, up to an interval of 10 minutes. The first failure of each new kind is logged too, for up to 8 kinds. The zero
// value is ready to use. It is not safe for concurrent use.
type Teller struct {
	last     time.Time // time of the last failure
	logged   time.Time
	pause    time.Duration
	unlogged int
	kinds    []string
}

// RecordFailure records a failure of the given kind, such as an error's text, and reports whether to log it. If so, times is
// the number of failures since the last logged one, including this failure.
func (t *Teller) RecordFailure(now time.Time, kind string) (tell bool, times int) {
	if now.Sub(t.last) > max(quietMin, 2*t.pause) {
		*t = Teller{}
	}
	t.last = now
	t.unlogged++
	fresh := len(t.kinds) < kindsMax && !slices.Contains(t.kinds, kind)
	due := now.Sub(t.logged) >= t.pause
	if !fresh && !due {
		return false, 0
	}
	if fresh {
		t.kinds = append(t.kinds, kind)
	}
	if due {
		t.logged, t.pause = now, min(max(2*t.pause, pauseMin), pauseMax)
	}
	times, t.unlogged = t.unlogged, 0
	return true, times
}
