package store

import (
	"sync"
	"sync/atomic"
)

// epochGate lets runs in by one of two doors. Who has to wait for those that are in shuts their door and opens the other, so that
// nobody else waits for the longest of them.
type epochGate struct {
	current atomic.Uint32 // the door for who comes next, modulo 2
	epochs  [2]ReaderEpoch
}

// ReaderEpoch is where a run came in.
type ReaderEpoch struct{ mu sync.RWMutex }

// Leave ends what Enter began.
func (d *ReaderEpoch) Leave() { d.mu.RUnlock() }

func (g *epochGate) enter() *ReaderEpoch {
	for {
		open := g.current.Load()
		d := &g.epochs[open%2]
		if !d.mu.TryRLock() {
			if g.current.Load() != open { // it is being shut: the wait would be for the longest of those inside
				continue
			}
			d.mu.RLock() // until who has closed both has done
		}
		if g.current.Load() == open { // else who has opened the other door may not have seen this run
			return d
		}
		d.mu.RUnlock()
	}
}

// awaitReaders returns once all who were in have left. One may call it at a time.
func (g *epochGate) awaitReaders() {
	before := &g.epochs[g.current.Add(1)%2^1]
	before.mu.Lock()
	before.mu.Unlock() //nolint:staticcheck // it is empty now, and that was the point
}

// Lock returns once all have left, and keeps everybody out until Unlock.
func (g *epochGate) Lock() {
	g.epochs[0].mu.Lock()
	g.epochs[1].mu.Lock()
}

// Unlock opens the gate again.
func (g *epochGate) Unlock() {
	g.epochs[1].mu.Unlock()
	g.epochs[0].mu.Unlock()
}
