// Package diskshare tracks how much each tenant has grown lately, to tell the one that fills a disk from its neighbours.
package diskshare

import (
	"sync"
	"time"
)

const (
	// Growth loses 1/fadeShare in each fadeInterval, which halves it in about ten minutes.
	fadeShare    = 16
	fadeInterval = time.Minute
	// Growth below forgetBytes is forgotten when it fades, so that idle tenants cost nothing.
	forgetBytes = 16 << 10
	// Growth below 1/modestShare of the fastest tenant's is modest.
	modestShare = 4
)

// Growth is the recent net growth of the tenants, in bytes of keys and values. The zero value is ready for concurrent use.
type Growth struct {
	mu      sync.Mutex
	bytes   map[uint64]int64
	excused map[uint64]int64
	sum     int64  // Of bytes.
	net     int64  // Of all changes so far. It doesn't fade.
	fastest uint64 // After this tenant has shrunk, another one may lead until that one writes or growth fades.
	fadedAt time.Time

	spending  map[uint64]spending // By tenant.
	spentIn   map[uint64]int64    // By shard.
	freeBytes int64
}

// Add records a change of a tenant's size. Growth doesn't fall below zero.
func (g *Growth) Add(tenant uint64, bytes int64) {
	if bytes == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.net += bytes
	g.add(tenant, bytes)
}

func (g *Growth) add(tenant uint64, bytes int64) {
	if g.bytes == nil {
		g.bytes = make(map[uint64]int64)
	}
	before := g.bytes[tenant]
	after := max(before+bytes, 0)
	g.bytes[tenant] = after
	g.sum += after - before
	if tenant != g.fastest && after > g.bytes[g.fastest] {
		g.fastest = tenant
	}
}

// BeginShortage is called when the disk becomes full. For the tenants that have grown far less than the fastest one,
// only further growth counts. Nobody has spent anything yet.
func (g *Growth) BeginShortage() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.spending = nil
	g.spentIn = nil
	g.excused = make(map[uint64]int64)
	for tenant, bytes := range g.bytes {
		if bytes < g.bytes[g.fastest]/modestShare {
			g.excused[tenant] = bytes
		}
	}
}

// Of returns a tenant's growth, with its costs, and without the part that is excused.
func (g *Growth) Of(tenant uint64) int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return max(g.bytes[tenant]-g.excused[tenant], 0) + g.costOf(tenant)
}

// Net returns the sum of all changes so far.
func (g *Growth) Net() int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.net
}

// Fastest returns the tenant that has grown most, its growth, and the growth of all tenants.
func (g *Growth) Fastest() (tenant uint64, bytes, allBytes int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.fastest, g.bytes[g.fastest], g.sum
}

// Fade reduces all growth by one step, unless it has done so within fadeInterval.
func (g *Growth) Fade(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if now.Sub(g.fadedAt) < fadeInterval {
		return
	}
	g.fadedAt = now
	old := g.bytes
	g.bytes = nil
	g.excused = nil
	g.spending = nil
	g.spentIn = nil
	g.sum = 0
	for tenant, bytes := range old {
		if bytes >= forgetBytes {
			g.add(tenant, bytes-bytes/fadeShare)
		}
	}
}
