package shardrefusal

import (
	"sync/atomic"
	"time"
)

// Clock measures how long a node has been counting. The usage reports advance it about once a second, so that counting a request
// doesn't read the system's clock. The zero value is ready for use.
type Clock struct {
	age      atomic.Int64
	epochAge atomic.Int64 // The time since the node saw its group's epoch change.

	// Only Advance accesses these fields.
	epoch      uint64
	epochBegan time.Duration
}

// Advance sets the time since the node began to count, and the epoch of its group. Only one goroutine may call it.
func (c *Clock) Advance(age time.Duration, epoch uint64) {
	if epoch != c.epoch {
		c.epoch = epoch
		c.epochBegan = age
	}
	c.age.Store(int64(age))
	c.epochAge.Store(int64(age - c.epochBegan))
}

func (c *Clock) now() time.Duration { return time.Duration(c.age.Load()) }

// Window returns the time that a Tally covers.
func (c *Clock) Window() time.Duration {
	age := c.now()
	return min(age, period+age%period)
}

// Watched returns the part of the window since the group's primary last changed or restarted. The counts of an earlier primary may be
// lost. The result is at least a millisecond, because the admin API takes 0 for unknown.
func (c *Clock) Watched() time.Duration {
	return max(time.Millisecond, min(c.Window(), time.Duration(c.epochAge.Load())))
}
