// Package diskshare tracks how much each namespace has grown lately, to tell the one that fills a disk from its neighbours.
package diskshare

import (
	"sync"
	"time"
)

const (
	// Growth loses 1/fadeShare in each fadeInterval, which halves it in about ten minutes.
	fadeShare    = 16
	fadeInterval = time.Minute
	// Growth below forgetBytes is forgotten when it fades, so that idle namespaces cost nothing.
	forgetBytes = 16 << 10
	// Growth below 1/modestShare of the fastest namespace's is modest.
	modestShare = 4
)

// Growth is the recent net growth of the namespaces, in bytes of keys and values. The zero value is ready for concurrent use.
type Growth struct {
	mu      sync.Mutex
	bytes   map[uint64]int64
	excused map[uint64]int64
	sum     int64  // Of bytes.
	net     int64  // Of all changes so far. It doesn't fade.
	fastest uint64 // After this namespace has shrunk, another one may lead until that one writes or growth fades.
	fadedAt time.Time
}

// Add records a change of a namespace's size. Growth doesn't fall below zero.
func (g *Growth) Add(namespace uint64, bytes int64) {
	if bytes == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.net += bytes
	g.add(namespace, bytes)
}

func (g *Growth) add(namespace uint64, bytes int64) {
	if g.bytes == nil {
		g.bytes = make(map[uint64]int64)
	}
	before := g.bytes[namespace]
	after := max(before+bytes, 0)
	g.bytes[namespace] = after
	g.sum += after - before
	if namespace != g.fastest && after > g.bytes[g.fastest] {
		g.fastest = namespace
	}
}

// ExcuseModestGrowth is called when the disk becomes full. For the namespaces that have grown far less than the fastest one,
// only further growth counts.
func (g *Growth) ExcuseModestGrowth() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.excused = make(map[uint64]int64)
	for namespace, bytes := range g.bytes {
		if bytes < g.bytes[g.fastest]/modestShare {
			g.excused[namespace] = bytes
		}
	}
}

// Of returns a namespace's growth, without the part that is excused.
func (g *Growth) Of(namespace uint64) int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return max(g.bytes[namespace]-g.excused[namespace], 0)
}

// Net returns the sum of all changes so far.
func (g *Growth) Net() int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.net
}

// Fastest returns the namespace that has grown most, its growth, and the growth of all namespaces.
func (g *Growth) Fastest() (namespace uint64, bytes, allBytes int64) {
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
	g.sum = 0
	for namespace, bytes := range old {
		if bytes >= forgetBytes {
			g.add(namespace, bytes-bytes/fadeShare)
		}
	}
}
