package eviction

import (
	"time"

	"github.com/atolldb/atoll/datanode/store"
)

// This file has the eviction that an event loop does between its cross-connection batches, while it holds a store
// handle. In each method, waits is called before the loop blocks, and may be nil.

// lockWait is how long an event loop waits for another goroutine that is evicting.
const lockWait = 10 * time.Millisecond

// shouldEvictInEventLoop reports whether event loops restore the spare room after their own writes, without the worker.
//
// A large batch and a step of eviction each lock a good part of the namespace's stripes, so the worker would only take
// turns with the loop, and move the store's memory between two cores. The worker is better if victims must be read from
// the disk, or if there is far more to evict than the writes have added, as after a limit was lowered.
func (c *Cache) shouldEvictInEventLoop(l Limits, now store.Counters) bool {
	return c.full.Load() && !l.WouldExceed(now, Usage{}) && c.evictor.LikelyNeedsNoDisk()
}

// RestoreSpareRoom does one step of eviction if a batch has left the cache short of room, and wakes the worker if that was too
// little. It does nothing if another goroutine is evicting. An error is left to the next write that finds no room.
func (c *Cache) RestoreSpareRoom(handle Handle, waits func()) {
	if !c.tryLock() {
		return
	}
	if needed, err := c.evictAndUnlock(handle, Usage{}, waits); !needed || err != nil {
		return
	}
	if l, now := c.Limits(), c.Counters(); l.WouldExceed(now, c.spareRoom(l, now).half()) {
		c.worker.enqueue(c)
	}
}

// EvictInLoop does one step of eviction for a write that has found the cache full, if need is no more than the spare
// room. ok reports that the step has run without an error. busy reports that another goroutine has kept the cache's
// lock for too long, so that the loop need not try for other writes.
func (c *Cache) EvictInLoop(handle Handle, need Usage, waits func()) (ok, busy bool) {
	c.MarkIfFull(need, need)
	if spare := c.spareRoom(c.Limits(), c.Counters()); need.Keys > spare.Keys || need.Bytes > spare.Bytes {
		return false, false
	}
	if !c.lockWithTimeout(waits) {
		return false, true
	}
	_, err := c.evictAndUnlock(handle, need, waits)
	return err == nil, false
}

func (c *Cache) evictAndUnlock(handle Handle, more Usage, waits func()) (needed bool, err error) {
	defer c.Unlock()
	_, needed, err = c.evictBatchWith(handle, more, waits)
	return needed, err
}

// lockWithTimeout waits for the cache's lock for at most lockWait.
func (c *Cache) lockWithTimeout(waits func()) bool {
	if c.tryLock() {
		return true
	}
	if waits != nil {
		waits()
	}
	t := time.NewTimer(lockWait)
	defer t.Stop()
	select {
	case c.lock <- struct{}{}:
		return true
	case <-t.C:
		return false
	}
}
