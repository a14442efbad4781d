// Package idlegc controls the garbage collector of a process that has many objects, as a node with many namespaces has.
//
// Go's runtime suits such a process badly. It marks all objects every two minutes, however little garbage there is, and it keeps
// about twice the live heap from the kernel. So while the process allocates little, this package turns the runtime's collections off.
// It collects, and returns the free memory, whenever the allocations add up to a quarter of the live heap. A memory limit bounds the
// heap until the next check notices that the process is busy again.
//
// Such a process also peaks when many namespaces are used at once: their short-lived state raises the live heap, and the runtime lets
// the heap grow to twice that. So a busy process gets less room for garbage while its live heap is larger than at any time between
// an hour and a minute ago. That costs up to four times as many collections, until a minute after the heap has stopped growing.
package idlegc

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
)

const (
	checkEvery = 2 * time.Second
	// The process is idle after idleChecks consecutive checks, before each of which it has allocated at most idleBytesMax.
	idleChecks   = 3
	idleBytesMax = 16 << 20
	// scannedBytesMin is the size of the objects with pointers below which the runtime's own collections are cheap.
	scannedBytesMin = 128 << 20
	// For restChecks after a collection, the next one needs as much garbage as there is live heap. Light traffic then causes
	// no more collections than usual.
	restChecks = 60
	// limitFactor is the memory limit of an idle process, as a multiple of its live heap.
	limitFactor = 4
	// defaultPercent is the runtime's value of GOGC.
	defaultPercent = 100
)

// heap holds the runtime's figures, in bytes.
type heap struct {
	allocated uint64 // Since the process started.
	live      uint64 // As of the last collection.
	scanned   uint64
	mapped    uint64 // What the memory limit counts, which includes stacks and fragmentation.
}

func readHeap() heap {
	samples := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"},
		{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	return heap{
		allocated: samples[0].Value.Uint64(),
		live:      samples[1].Value.Uint64(),
		scanned:   samples[2].Value.Uint64(),
		mapped:    samples[3].Value.Uint64() - samples[4].Value.Uint64(),
	}
}

// settingsMu is held while a controller takes over the runtime's settings or restores them. It is global because they are: several
// nodes may run in one process, and GOGC can't be compared and swapped.
var settingsMu sync.Mutex

type controller struct {
	lastAllocated uint64
	collectedAt   uint64 // heap.allocated at the controller's last collection.
	quietChecks   int
	restChecks    int       // The checks that are left of the pause after a collection.
	usual         *settings // The runtime's settings, while the controller has replaced them.
	percent       int       // The value of GOGC that it has set then.
	growth        growth
}

type settings struct {
	percent int
	limit   int64
}

// Run controls the collector until ctx ends.
func Run(ctx context.Context) {
	var c controller
	defer c.restoreSettings()
	for range retry.Ticks(ctx, checkEvery) {
		c.check(readHeap())
	}
}

func (c *controller) check(now heap) {
	quiet := now.allocated-c.lastAllocated <= idleBytesMax
	c.lastAllocated = now.allocated
	c.restChecks = max(c.restChecks-1, 0)
	c.growth.record(now.live)
	large := min(now.scanned, now.live) >= scannedBytesMin
	if quiet && large {
		c.quietChecks++
	} else {
		c.quietChecks = 0
	}
	switch percent := c.growth.percent(now.live); {
	case c.quietChecks >= idleChecks:
		c.collectWhileIdle(now)
	case large && percent < defaultPercent:
		if c.setPercent(percent) {
			debug.SetMemoryLimit(c.usual.limit)
		}
	default:
		c.restoreSettings()
	}
}

// setPercent replaces the runtime's value of GOGC. It returns false if another node in this process controls the collector.
func (c *controller) setPercent(percent int) (ok bool) {
	if c.usual != nil && c.percent == percent {
		return true
	}
	settingsMu.Lock()
	defer settingsMu.Unlock()
	previous := debug.SetGCPercent(percent)
	if c.usual == nil {
		if previous < defaultPercent {
			debug.SetGCPercent(previous)
			return false
		}
		c.usual = &settings{percent: previous, limit: debug.SetMemoryLimit(-1)}
	}
	c.percent = percent
	return true
}

func (c *controller) collectWhileIdle(now heap) {
	if !c.setPercent(-1) {
		return
	}
	debug.SetMemoryLimit(min(c.usual.limit, int64(max(limitFactor*now.live, now.mapped+now.live))))
	garbage := now.allocated - c.collectedAt
	if garbage >= now.live || garbage >= now.live/4 && c.restChecks == 0 {
		c.restChecks = restChecks
		c.collectedAt = now.allocated
		debug.FreeOSMemory()
	}
}

func (c *controller) restoreSettings() {
	if c.usual == nil {
		return
	}
	settingsMu.Lock()
	defer settingsMu.Unlock()
	debug.SetGCPercent(c.usual.percent)
	debug.SetMemoryLimit(c.usual.limit)
	c.usual = nil
}
