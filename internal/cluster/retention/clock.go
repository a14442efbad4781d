// Package retention provides the clock by which a node discards data that it retains for a period, such as the undo of a flush.
//
// The end of such a period is a wall-clock time, because it is stored, replicated and shown. Comparing it with the wall clock would be
// simple, but a clock that jumps ahead would then discard everything at once, and correcting the clock brings nothing back.
//
// So for data that is retained for a period, a step forward is believed only after it has lasted for that period. The Clock counts the
// node's running time, which is monotonic and continues across restarts. The offset is the wall clock minus the running time, and
// changes only when the wall clock steps. The trusted time is the running time plus the lowest offset seen within the period. Therefore:
//
//   - Data is retained for its whole period of running time, whatever the wall clock does.
//   - A step forward delays a deletion by at most one period, so a clock that was rightly set needs no operator.
//   - The time for which a node was stopped is a step too, because it can't be told from a clock that is wrong after a restart.
//
// Another node may have begun the period by its own clock, so a node also observes the times that it receives. At its very first start,
// a node trusts its wall clock; the cluster refuses a new node whose clock is far off.
//
// Keys and credentials expire by the wall clock, and not by this one.
package retention

import (
	"slices"
	"sync"
	"time"
)

const (
	// jitterMs is the largest rise of the offset that doesn't count as a step.
	jitterMs = 20
	// offsetsMax bounds the remembered offsets. Each restart adds one.
	offsetsMax = 64
)

// offset is a difference between a wall clock and the running time.
type offset struct {
	Ms     int64 `json:"ms"`
	SeenMs int64 `json:"seen_ms"` // The last running time at which a clock had this offset.
}

// Clock tells how much of the wall clock's time is trusted. It is safe for concurrent use. A nil Clock trusts the wall clock.
type Clock struct {
	wall      func() time.Time
	started   time.Time // Only its monotonic reading is used.
	earlierMs int64     // The running time of earlier processes.

	mu      sync.Mutex
	ownMs   int64    // The offset of wall at its last reading.
	offsets []offset // Both fields ascend, because an offset no longer matters once a lower one has been seen. It is never empty.
}

// NewClock returns a Clock without a past, which trusts the present reading of wall. Nodes use Open.
func NewClock(wall func() time.Time) *Clock { return resume(wall, 0, nil) }

func resume(wall func() time.Time, runningMs int64, offsets []offset) *Clock {
	c := &Clock{wall: wall, started: time.Now(), earlierMs: runningMs, offsets: offsets}
	c.ownMs = wall().UnixMilli() - runningMs
	c.record(offset{c.ownMs, runningMs})
	return c
}

func (c *Clock) runningMs() int64 { return c.earlierMs + time.Since(c.started).Milliseconds() }

// Trusted returns the time to compare with the end of a period of the given length. now is the wall clock's time, and the result is
// never later than that.
func (c *Clock) Trusted(now time.Time, period time.Duration) time.Time {
	if c == nil {
		return now
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	running := c.readWall()
	for _, lowest := range c.offsets {
		if running-lowest.SeenMs < period.Milliseconds() {
			return time.UnixMilli(min(now.UnixMilli(), running+lowest.Ms))
		}
	}
	return now
}

// Observe records that a clock, perhaps another node's, has just shown the time t.
func (c *Clock) Observe(t time.Time) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	running := c.runningMs()
	c.record(offset{t.UnixMilli() - running, running})
}

// readWall records the wall clock's offset, and returns the running time. The caller holds mu.
func (c *Clock) readWall() (runningMs int64) {
	wallMs := c.wall().UnixMilli()
	running := c.runningMs()
	c.record(offset{c.ownMs, running}) // The previous offset may have lasted until a moment ago.
	c.ownMs = wallMs - running
	c.record(offset{c.ownMs, running})
	return running
}

func (c *Clock) record(seen offset) {
	c.offsets = slices.DeleteFunc(c.offsets, func(o offset) bool { return o.Ms >= seen.Ms })
	if last := len(c.offsets) - 1; last >= 0 && seen.Ms-c.offsets[last].Ms <= jitterMs {
		c.offsets[last].SeenMs = seen.SeenMs
		return
	}
	c.offsets = append(c.offsets, seen)
	if len(c.offsets) > offsetsMax {
		c.mergeSmallestStep()
	}
}

// mergeSmallestStep replaces two neighbors by the lower offset with the later time, which can only delay deletions. It leaves the newest
// offset alone, because that one is still being seen.
func (c *Clock) mergeSmallestStep() {
	step := func(i int) int64 { return c.offsets[i+1].Ms - c.offsets[i].Ms }
	smallest := 0
	for i := range len(c.offsets) - 2 {
		if step(i) < step(smallest) {
			smallest = i
		}
	}
	c.offsets[smallest].SeenMs = c.offsets[smallest+1].SeenMs
	c.offsets = slices.Delete(c.offsets, smallest+1, smallest+2)
}
