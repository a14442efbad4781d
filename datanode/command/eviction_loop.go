package command

import (
	"time"

	"github.com/atolldb/atoll/datanode/store"
)

// This file has the eviction that an event loop does between its cross-connection batches. eviction.go gives the
// overview.

// loopRefills reports whether event loops restore the spare room after their own writes, without the worker.
//
// A large batch and a step of eviction each lock a good part of the namespace's stripes, so the worker would only take
// turns with the loop, and move the store's memory between two cores. The worker is better if victims must be read from
// the disk, or if there is far more to evict than the writes have added, as after a limit was lowered.
func (c *cache) loopRefills(r *rules, now store.Counters) bool {
	return c.full.Load() && !r.excess(now, usage{}).positive() && c.tracker.InMemory()
}

// refillInLoop is called after each cross-connection batch. It does one step of eviction if the batch has left a cache
// short of room.
func (e *Executor) refillInLoop(sc *scratch, handle StoreHandle) {
	c := sc.refill
	if c == nil {
		return
	}
	sc.refill = nil
	select {
	case c.evictLock <- struct{}{}:
		defer func() { <-c.evictLock }()
		_, _, _ = e.evictBatch(c, handle, usage{}, sc.onWait) // After an error, the write that finds no room reports it.
	default:
	}
}

// evictInLoop is called between two cross-connection batches if a session has found its cache full. That happens again
// and again under a heavy load, and each writer would leave the event loop, which halves the throughput. So the loop
// makes room itself, and keeps the session if that has worked.
func (e *Executor) evictInLoop(sc *scratch, s *Session, handle StoreHandle) {
	c, need := s.ns.state.cache.Load(), s.room.need
	if c == nil || s.room.measure {
		return
	}
	c.full.Store(true)
	if spare := c.spare(s.ns.rules, c.data.Counters()); need.keys > spare.keys || need.bytes > spare.bytes || !c.lockBriefly(sc.onWait) {
		return
	}
	defer func() { <-c.evictLock }()
	_, _, err := e.evictBatch(c, handle, need, sc.onWait)
	s.room.wanted = err != nil || s.ns.rules.lacks(c.data.Counters(), need, c.state.reserved().plus(need))
}

// lockBriefly waits for c.evictLock for at most releaseWait. It calls waits, if that is not nil, before it blocks.
func (c *cache) lockBriefly(waits func()) bool {
	select {
	case c.evictLock <- struct{}{}:
		return true
	default:
	}
	if waits != nil {
		waits()
	}
	t := time.NewTimer(releaseWait)
	defer t.Stop()
	select {
	case c.evictLock <- struct{}{}:
		return true
	case <-t.C:
		return false
	}
}
