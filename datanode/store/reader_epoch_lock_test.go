package store

import (
	"sync"
	"sync/atomic"
	"testing"
)

// Whoever passes the gate finds that all have left who came before what it had changed; who closes it is alone.
func TestEpochGate(t *testing.T) {
	var g epochGate
	var view, passed atomic.Int64 // the newest, and the oldest that somebody may still have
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
