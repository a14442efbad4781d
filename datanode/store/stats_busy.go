package store

import (
	"sync/atomic"
	"time"
)

// busyClock adds up the time for which a stage that all tenants share has work in progress. Its rate is the stage's utilization.
//
// It counts elapsed time and not processor time, because the stage can't serve another write while it is descheduled or in a system
// call either. But the owner stops it while it waits for another stage or for a reader, so that it names the stage that is the limit.
//
// Only the goroutine that currently runs the stage may start and stop the clock. Any goroutine may call total.
type busyClock struct {
	now       func() time.Time
	startedAt time.Time // Zero while the clock is stopped.
	sum       atomic.Int64
}

// start does nothing if the clock is running.
func (c *busyClock) start() {
	if c.startedAt.IsZero() {
		c.startedAt = c.now()
	}
}

// lap adds the time so far to the total, so that a stage that is never idle shows its time too.
func (c *busyClock) lap() {
	if c.startedAt.IsZero() {
		return
	}
	now := c.now()
	c.sum.Add(int64(max(now.Sub(c.startedAt), 0)))
	c.startedAt = now
}

// stop does nothing if the clock is stopped.
func (c *busyClock) stop() {
	c.lap()
	c.startedAt = time.Time{}
}

// total returns the time up to the last call of lap or stop.
func (c *busyClock) total() time.Duration { return time.Duration(c.sum.Load()) }
