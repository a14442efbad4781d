// Package stall detects a disk that no longer completes its operations.
//
// A timer around each operation would be simpler, but it also fires when the whole process was paused, as during the migration of a
// virtual machine. A Detector therefore counts its own ticks, of which a pause of any length is one. An idle node has no operation
// that could hang, and would learn of a frozen disk only when it needs it, so a Detector also runs probes.
package stall

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
)

const (
	// Tick is the resolution of a Detector.
	Tick = 250 * time.Millisecond

	// probeEvery is the pause between two runs of a probe.
	probeEvery = time.Second
)

// Detector times running operations. Its methods never wait for an operation. The zero value is ready to use.
type Detector struct {
	mu      sync.Mutex
	elapsed time.Duration   // The sum of all ticks.
	began   []time.Duration // The value of elapsed at the start of each running operation, ascending.
}

// Begin records the start of an operation. The caller must call end once, when the operation has ended.
func (d *Detector) Begin() (end func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	began := d.elapsed
	d.began = append(d.began, began)
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		i := slices.Index(d.began, began)
		d.began = slices.Delete(d.began, i, i+1)
	}
}

// Run calls report after each Tick, until ctx ends. longest is the age of the oldest running operation, or 0 if there is none.
func (d *Detector) Run(ctx context.Context, report func(longest time.Duration)) {
	for retry.Sleep(ctx, Tick) {
		report(d.advance())
	}
}

func (d *Detector) advance() (longest time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.elapsed += Tick
	if len(d.began) == 0 {
		return 0
	}
	return d.elapsed - d.began[0]
}

// RunProbe runs probe as an operation about once a second, until ctx ends and the last probe has returned.
func (d *Detector) RunProbe(ctx context.Context, probe func()) {
	for retry.Sleep(ctx, probeEvery) {
		end := d.Begin()
		probe()
		end()
	}
}
