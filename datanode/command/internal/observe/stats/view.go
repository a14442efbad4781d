package stats

import (
	"sync"
	"time"
)

// View is the statistics that one client may see and reset: those of a Namespace for a tenant, and those of the Node
// for an admin. A reset of one doesn't change the other, nor the Prometheus metrics.
type View interface {
	// Counts returns the counts since the last Reset.
	Counts() Counts
	// Command returns the counters of the command with that index. It may return nil if there were no calls.
	Command(index int) *Command
	// Rates returns the recent rates, given the result of Counts at the monotonic time now.
	Rates(now time.Duration, c *Counts) Rates
	// Reset implements CONFIG RESETSTAT.
	Reset()
}

// Rates are commands, request bytes and reply bytes per second.
type Rates struct{ Commands, InBytes, OutBytes float64 }

// rateMeter computes Rates. Each rate covers the time since the previous measurement, which is at least one second.
type rateMeter struct {
	mu    sync.Mutex
	at    time.Duration
	last  [counterCount]uint64
	rates Rates
}

// Rates implements View. A counter that has decreased because of a reset has the rate 0.
func (m *rateMeter) Rates(now time.Duration, c *Counts) Rates {
	m.mu.Lock()
	defer m.mu.Unlock()
	if passed := now - m.at; passed >= time.Second {
		rate := func(k Counter) float64 { return float64(c.Of[k]-min(c.Of[k], m.last[k])) / passed.Seconds() }
		m.rates = Rates{rate(Commands), rate(InBytes), rate(OutBytes)}
		m.at, m.last = now, c.Of
	}
	return m.rates
}
