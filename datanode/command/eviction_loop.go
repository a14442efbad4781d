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
	return c.full.Load() && !r.excess(now, usage{}).positive() && c.evictor.InMemory()
}

// refillInLoop is called after each cross-connection batch. It does one step of eviction if the batch has left a cache
// short of room, and wakes the worker if that was too little. It also deletes expired keys if the sweeper is behind.
func (e *Executor) refillInLoop(sc *scratch, handle StoreHandle) {
	sc.tx.PaceExpiry(sc.onWait)
	c := sc.refill
	if sc.refill = nil; c == nil || !e.tryEvictBatch(c, handle, sc.onWait) {
		return
	}
	r, now := c.state.rules.Load(), c.data.Counters()
	if r.excess(now, c.spare(r, now).half()).positive() {
		e.eviction.enqueue(c)
	}
}

// tryEvictBatch calls evictBatch unless another goroutine is evicting, and reports whether it had work and succeeded.
// An error is left to the next write that finds no room.
func (e *Executor) tryEvictBatch(c *cache, handle StoreHandle, waits func()) bool {
	select {
	case c.evictLock <- struct{}{}:
	default:
		return false
	}
	defer func() { <-c.evictLock }()
	_, needed, err := e.evictBatch(c, handle, usage{}, waits)
	return needed && err == nil
}

// evictInLoop is called between two cross-connection batches if a session has found its cache full. That happens again
// and again under a heavy load, and each writer would leave the event loop, which halves the throughput. So the loop
// makes room itself, and keeps the session if that has worked. busy reports that another goroutine has kept
// cache.evictLock for too long, so that the batch's other sessions need not try.
func (e *Executor) evictInLoop(sc *scratch, s *Session, handle StoreHandle) (busy bool) {
	c, need := s.ns.state.cache.Load(), s.room.need
	if c == nil || s.room.measure || s.room.expiry {
		return false
	}
	c.noteFull(s.ns.rules, need, need)
	if spare := c.spare(s.ns.rules, c.data.Counters()); need.keys > spare.keys || need.bytes > spare.bytes {
		return false
	}
	if !c.lockBriefly(sc.onWait) {
		return true
	}
	defer func() { <-c.evictLock }()
	_, _, err := e.evictBatch(c, handle, need, sc.onWait)
	s.room.wanted = err != nil || s.ns.rules.lacks(c.data.Counters(), need, c.state.reserved().plus(need))
	return false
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
