package exectime

import (
	"context"
	"time"
)

// Credit lets work that runs in small steps on its own goroutine make progress in debt. A wait lasts for a whole round of the delayed
// commands, so one step for each wait would starve the work. Each wait therefore earns Meter.ShareOfWait, which the following steps
// spend. The zero value has no credit. It is not safe for concurrent use.
type Credit struct{ left time.Duration }

// Await returns when the next step may run, or ctx ends. It reports whether it had to wait.
func (c *Credit) Await(ctx context.Context, m *Meter) (waited bool) {
	if c.IsLeft() || m.Admit(nil) == Admitted {
		return false
	}
	began := m.Clock()
	var turn Turn
	m.Wait(ctx, nil, &turn)
	turn.End()
	c.left = m.ShareOfWait(m.Clock() - began)
	return true
}

// IsLeft reports whether the last wait pays for another step.
func (c *Credit) IsLeft() bool { return c.left > 0 }

// Spend counts a step's execution time against the credit. The caller also adds that time to the meter.
func (c *Credit) Spend(took time.Duration) { c.left -= took }
