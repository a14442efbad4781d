package store

import (
	"sync"
	"sync/atomic"
	"testing"
)

// awaitReaders returns only after all readers that entered before the call have left, and Lock excludes all readers.
func TestEpochGate(t *testing.T) {
	var g epochGate
	var view, passed atomic.Int64 // The newest view, and the oldest view that a reader may still have.
	var in atomic.Int64
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for range 20_000 {
				d := g.enter()
				in.Add(1)
				has := view.Load()
				if least := passed.Load(); has < least {
					t.Errorf("a run has view %d, and all below %d had left", has, least)
				}
				in.Add(-1)
				d.Leave()
			}
		})
	}
	all.Go(func() {
		for range 2000 {
			g.Lock()
			if n := in.Load(); n != 0 {
				t.Errorf("%d are in beside who has closed the gate", n)
			}
			g.Unlock()
		}
	})
	for range 5000 {
		newest := view.Add(1)
		g.awaitReaders()
		passed.Store(newest)
	}
	all.Wait()
}
