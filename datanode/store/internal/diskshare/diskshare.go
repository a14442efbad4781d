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
	spent   map[uint64]int64 // What Spend has counted, by tenant.
	spentIn map[uint64]int64 // The same, by shard.
	sum     int64            // Of bytes.
	net     int64            // Of all changes so far. It doesn't fade.
	fastest uint64           // After this tenant has shrunk, another one may lead until that one writes or growth fades.
	fadedAt time.Time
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
	g.spent = nil
	g.spentIn = nil
	g.excused = make(map[uint64]int64)
	for tenant, bytes := range g.bytes {
		if bytes < g.bytes[g.fastest]/modestShare {
			g.excused[tenant] = bytes
		}
	}
}

// Spend records disk space that a write to a full disk takes or frees, apart from what Add records. The sums don't fall below zero.
func (g *Growth) Spend(tenant, shard uint64, bytes int64) {
	if bytes == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.spent == nil {
		g.spent = make(map[uint64]int64)
		g.spentIn = make(map[uint64]int64)
	}
	g.spent[tenant] = max(g.spent[tenant]+bytes, 0)
	g.spentIn[shard] = max(g.spentIn[shard]+bytes, 0)
}

// Spent returns what a tenant has spent since the disk became full.
func (g *Growth) Spent(tenant uint64) int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.spent[tenant]
}

// SpentIn returns the part of Spent that belongs to one shard.
func (g *Growth) SpentIn(shard uint64) int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.spentIn[shard]
}

// Of returns a tenant's growth, with what it has spent, and without the part that is excused.
func (g *Growth) Of(tenant uint64) int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return max(g.bytes[tenant]-g.excused[tenant], 0) + g.spent[tenant]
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
	g.spent = nil
	g.spentIn = nil
	g.sum = 0
	for tenant, bytes := range old {
		if bytes >= forgetBytes {
			g.add(tenant, bytes-bytes/fadeShare)
		}
	}
}
