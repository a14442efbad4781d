package store

import (
	"sync"
	"sync/atomic"
)

// epochGate is a read-write lock that can also wait for its current readers without blocking new readers. Each reader
// joins one of two alternating epochs, which are unrelated to replication epochs. awaitReaders sends new readers to the
// other epoch, and waits for the old epoch to drain. With a single RWMutex, every new reader would have to wait for the
// slowest old reader.
type epochGate struct {
	current atomic.Uint32 // Modulo 2, the index of the epoch that new readers join.
	epochs  [2]ReaderEpoch
}

// ReaderEpoch is the read lock that Store.Enter returns. The caller releases it with Leave.
type ReaderEpoch struct{ mu sync.RWMutex }

// Leave releases the read lock that Store.Enter took.
func (d *ReaderEpoch) Leave() { d.mu.RUnlock() }

func (g *epochGate) enter() *ReaderEpoch {
	for {
		open := g.current.Load()
		d := &g.epochs[open%2]
		if !d.mu.TryRLock() {
			// awaitReaders is draining this epoch. Join the other one instead of waiting for the slowest reader.
			if g.current.Load() != open {
				continue
			}
			d.mu.RLock() // A writer holds both epochs, so wait for Unlock.
		}
		if g.current.Load() == open { // If the epoch has changed, awaitReaders may have missed this reader, so try again.
			return d
		}
		d.mu.RUnlock()
	}
}

// awaitReaders returns once all readers that entered before the call have left. Calls must not overlap.
func (g *epochGate) awaitReaders() {
	before := &g.epochs[g.current.Add(1)%2^1]
	before.mu.Lock()
	before.mu.Unlock() //nolint:staticcheck // The lock is taken only to wait for the readers.
}

// Lock waits until all readers have left, and blocks new readers until Unlock.
func (g *epochGate) Lock() {
	g.epochs[0].mu.Lock()
	g.epochs[1].mu.Lock()
}

// Unlock lets readers enter again.
func (g *epochGate) Unlock() {
	g.epochs[1].mu.Unlock()
	g.epochs[0].mu.Unlock()
}
