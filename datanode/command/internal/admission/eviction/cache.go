package eviction

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/internal/storage/evict"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// ErrNotEvicting means that the node's role or the namespace's settings don't allow eviction now.
var ErrNotEvicting = errors.New("the namespace doesn't evict")

// policies maps a namespace's setting to the tracker's policy. It has no entry for noeviction.
var policies = map[atollpb.EvictionPolicy]evict.Policy{
	atollpb.EvictionPolicy_EVICTION_POLICY_ALLKEYS_LRU:     {Order: evict.LRU},
	atollpb.EvictionPolicy_EVICTION_POLICY_ALLKEYS_LFU:     {Order: evict.LFU},
	atollpb.EvictionPolicy_EVICTION_POLICY_ALLKEYS_RANDOM:  {Order: evict.Random},
	atollpb.EvictionPolicy_EVICTION_POLICY_VOLATILE_LRU:    {Order: evict.LRU, Volatile: true},
	atollpb.EvictionPolicy_EVICTION_POLICY_VOLATILE_LFU:    {Order: evict.LFU, Volatile: true},
	atollpb.EvictionPolicy_EVICTION_POLICY_VOLATILE_RANDOM: {Order: evict.Random, Volatile: true},
	atollpb.EvictionPolicy_EVICTION_POLICY_VOLATILE_TTL:    {Order: evict.TTL, Volatile: true},
}

const (
	// The spare room is at most 1/spareCandidates of what the policy may evict, which can be a small part of the data.
	spareCandidates = 32
	// resizeKeysMax is the number of keys up to which a writer enlarges the tracker itself, which takes microseconds.
	resizeKeysMax = 4096
)

// Enabled reports whether a namespace is served and has a policy that this node knows. ns may be nil.
func Enabled(ns *tenant.Namespace) bool {
	if ns == nil || !ns.Eviction.Evicts() || !ns.Active() {
		return false
	}
	_, known := policies[ns.Eviction]
	return known && ns.Limits != nil
}

// Slot holds a shard's current Cache, so that a batch finds it without a lock. Only the Worker changes it.
type Slot struct{ cache atomic.Pointer[Cache] }

// Load returns the cache, or nil if the namespace has none.
func (s *Slot) Load() *Cache { return s.cache.Load() }

// Cache is the eviction state of one shard. A new policy or a new store gets a new Cache.
type Cache struct {
	worker   *Worker
	slot     *Slot
	shard    placement.Shard // Its placement may be out of date.
	data     *store.Namespace
	policy   atollpb.EvictionPolicy
	revision uint64                        // Of the namespace's record with that policy.
	limits   atomic.Pointer[tenant.Limits] // As the last batch or step of eviction has seen them.
	tracker  *evict.Tracker

	lock        chan struct{} // A semaphore for evictor and for resizing the tracker.
	evictor     *store.Evictor
	released    chan struct{}
	full        atomic.Bool  // A write has found no room, and the cache has stayed nearly full since.
	queued      atomic.Bool  // The cache is in Worker.queue.
	victimBytes atomic.Int64 // The mean size of the last step's victims.

	// Progress is the number of transactions that have freed room.
	Progress atomic.Int64
}

// Tracker returns the tracker in which batches record their accesses to keys.
func (c *Cache) Tracker() *evict.Tracker { return c.tracker }

// Counters returns the size of the shard's data.
func (c *Cache) Counters() store.Counters { return c.data.Counters() }

// Limits returns the shard's limits, as the last batch or step of eviction has seen them.
func (c *Cache) Limits() Limits { return LimitsOf(c.limits.Load(), c.shard.Slots) }

func (c *Cache) setLimits(l *tenant.Limits) {
	if c.limits.Load() != l { // Most batches only read the shared cache line.
		c.limits.Store(l)
	}
}

// Lock waits until no other goroutine evicts in the cache, or until ctx ends. The caller must hold no store handle.
func (c *Cache) Lock(ctx context.Context) error {
	select {
	case c.lock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *Cache) tryLock() bool {
	select {
	case c.lock <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock lets other goroutines evict again.
func (c *Cache) Unlock() { <-c.lock }

// SignalQuotaReleased tells a writer that waits for room that a batch has released its reserved quota.
func (c *Cache) SignalQuotaReleased() { signal(c.released) }

// QuotaReleased returns the channel that SignalQuotaReleased signals.
func (c *Cache) QuotaReleased() <-chan struct{} { return c.released }

// MarkIfFull marks the cache as full if its data leaves no room for total, which includes the need of one write and may
// include that of other waiting writers. A write that was refused only because of the estimates of running batches
// doesn't count, since a full cache evicts to keep room free.
func (c *Cache) MarkIfFull(need, total Usage) {
	if c.Limits().LacksRoom(c.Counters(), need, total) {
		c.full.Store(true)
	}
}

// spareRoom returns the room that eviction keeps free.
func (c *Cache) spareRoom(l Limits, now store.Counters) Usage {
	candidates := c.evictor.CandidateCount(now)
	if candidates <= evict.ExactKeys || !c.full.Load() {
		return Usage{}
	}
	spare, victims := l.SpareRoomMax(), candidates/spareCandidates
	if spare.Keys = min(spare.Keys, victims); l.bytes != 0 {
		spare.Bytes = min(spare.Bytes, victims*c.victimBytes.Load())
	}
	return spare
}

// PrepareForWrite is called before a batch that may add up to newKeys keys takes its locks. It wakes the worker if the cache
// is short of room. If the batch runs in an event loop, it may report instead that the loop must call RestoreSpareRoom afterwards.
func (c *Cache) PrepareForWrite(newKeys int, inLoop bool) (refill bool) {
	l, now := c.Limits(), c.Counters()
	keys := now.Keys + int64(newKeys)
	crowded := c.tracker.NeedsResize(keys)
	switch {
	case crowded && keys <= resizeKeysMax:
		c.tryResizeTracker(keys)
	case !crowded && inLoop && c.shouldEvictInEventLoop(l, now):
		return true
	case crowded || l.WouldExceed(now, c.spareRoom(l, now)):
		c.worker.enqueue(c)
	}
	return false
}

// tryResizeTracker adapts the tracker's memory, unless another goroutine is evicting, which does that too.
func (c *Cache) tryResizeTracker(keys int64) {
	if c.tryLock() {
		c.tracker.Resize(keys)
		c.Unlock()
	}
}

// EvictBatch deletes one batch of keys if the cache lacks room for more, besides its spare room. It evicts only once no
// expired key is left. It returns what it has freed, and whether there was anything to do. The error is ErrNotEvicting
// or comes from the store. The caller holds the cache's lock, but no store handle.
func (c *Cache) EvictBatch(more Usage) (freed Usage, needed bool, err error) {
	c.tracker.Resize(c.Counters().Keys)
	handle, err := c.worker.node.Acquire(c.shard.Namespace)
	if err != nil {
		return freed, false, ErrNotEvicting
	}
	defer handle.Release()
	return c.evictBatchWith(handle, more, nil)
}

// evictBatchWith is EvictBatch for a caller that holds a store handle. waits is as in store.TxOptions.
func (c *Cache) evictBatchWith(handle Handle, more Usage, waits func()) (freed Usage, needed bool, err error) {
	w, ns := c.worker, handle.View().Namespace(c.shard.Namespace)
	if !handle.Primary() || !Enabled(ns) || ns.ReadOnly || ns.Suspended || ns.Eviction != c.policy || c.slot.Load() != c ||
		handle.Store().Shard(c.shard.ID) != c.data || w.node.Paused(ns.ID) {
		return freed, false, ErrNotEvicting
	}
	c.setLimits(ns.Limits)
	l, now := LimitsOf(ns.Limits, c.shard.Slots), c.Counters()
	spare := c.spareRoom(l, now)
	if !l.WouldExceed(now, more.Plus(spare)) {
		return freed, false, nil
	}
	expired, expiredLeft, err := c.data.DeleteExpired(waits)
	freed, now = c.noteFreed(expired), c.Counters()
	// Evict can skip the keys that a script has locked, so ErrLocked doesn't end the step.
	if !errors.Is(err, store.ErrLocked) && (err != nil || expiredLeft) || !l.WouldExceed(now, more.Plus(spare)) {
		return freed, true, err
	}
	goal := l.excess(now, more.Plus(spare).Plus(spare.half()))
	sc, _ := w.scratch.Get().(*store.EvictScratch)
	if sc == nil {
		sc = new(store.EvictScratch)
	}
	defer w.scratch.Put(sc)
	sc.Revision, sc.Waits = handle.View().Revision(), waits
	defer func() { sc.Waits = nil }()
	c.data.SetDurability(w.node.Durability(ns), sc.Revision)
	done, err := c.evictor.Evict(sc, store.Counters{Keys: goal.Keys, Bytes: goal.Bytes})
	if done.Keys > 0 {
		c.victimBytes.Store(done.Bytes / done.Keys)
	}
	return freed.Plus(c.noteFreed(done)), true, err
}

// noteFreed records the progress of a transaction that has deleted keys, and returns what it has freed.
func (c *Cache) noteFreed(done store.Counters) Usage {
	freed := Usage{done.Keys, done.Bytes}
	if freed.positive() {
		c.Progress.Add(1)
	}
	return freed
}

// signal wakes the receiver of a channel with a buffer of one, without blocking.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
