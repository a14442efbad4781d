package command

import (
	"errors"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/evict"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Eviction.
//
// A namespace with an eviction policy is a cache: it deletes keys to stay within its hard limits on keys and bytes.
//
// The simple way is Redis': a write that finds the cache full first evicts a key. But a batch checks its limits under
// its locks, and must take no further locks. And a transaction for each victim would cost more than the write. So once
// a cache has been full, a background worker keeps a little room free in it, with a few hundred deletions in each
// transaction. Most writes then pass the ordinary check of limits.go. A write that finds no room leaves its batch,
// evicts on its own goroutine, and is tried again (eviction_wait.go). A small cache has no spare room, so each write to
// it takes that path, and evicts exactly what Redis would. An event loop does the worker's job itself where that is
// cheaper (eviction_loop.go).
//
// What must hold:
//
//   - Only the primary evicts, and not while the namespace is importing, paused, read-only or suspended.
//   - One goroutine at a time evicts in a namespace (cache.evictLock). A goroutine that holds a store handle waits for
//     that lock only briefly, because its owner may be waiting for a handle.
//   - The worker serves the caches in turn, one bounded step each. If it falls behind, writers evict for themselves, so
//     no tenant's writes wait for room because of another tenant. An event loop evicts in steps of at most 512 keys, and
//     another goroutine takes over its other tenants if a step stalls on a lock or the disk.
//   - Data that has always fitted into the limits loses no key.
//   - Spare room costs only a small share of the keys that the policy may evict, and none that was just used.
//   - Expired keys are deleted before any key is evicted.
//
// Package evict chooses the victims, and store.Evictor deletes them.

// evictionPolicies maps a namespace's setting to the tracker's policy. It has no entry for noeviction.
var evictionPolicies = map[atollpb.EvictionPolicy]evict.Policy{
	atollpb.EvictionPolicy_EVICTION_POLICY_ALLKEYS_LRU:     {Order: evict.LRU},
	atollpb.EvictionPolicy_EVICTION_POLICY_ALLKEYS_LFU:     {Order: evict.LFU},
	atollpb.EvictionPolicy_EVICTION_POLICY_ALLKEYS_RANDOM:  {Order: evict.Random},
	atollpb.EvictionPolicy_EVICTION_POLICY_VOLATILE_LRU:    {Order: evict.LRU, Volatile: true},
	atollpb.EvictionPolicy_EVICTION_POLICY_VOLATILE_LFU:    {Order: evict.LFU, Volatile: true},
	atollpb.EvictionPolicy_EVICTION_POLICY_VOLATILE_RANDOM: {Order: evict.Random, Volatile: true},
	atollpb.EvictionPolicy_EVICTION_POLICY_VOLATILE_TTL:    {Order: evict.TTL, Volatile: true},
}

const (
	// A full cache keeps 1/spareShare of its limits free, up to the two bounds below. Once less is free, eviction
	// continues until 1.5 times that amount is free.
	spareShare    = 64
	spareKeysMax  = 16 << 10
	spareBytesMax = 64 << 20
	// The spare room is also at most 1/spareCandidates of what the policy may evict, which can be a small part of the data.
	spareCandidates = 32
	// The worker reviews all caches this often, and soon after a change of the view.
	reviewEvery = time.Second
	reviewDelay = 50 * time.Millisecond
	// resizeKeysMax is the number of keys up to which a writer enlarges the tracker itself, which takes microseconds.
	resizeKeysMax = 4096
)

// errNotEvicting means that the node's role or the namespace's settings don't allow eviction now.
var errNotEvicting = errors.New("the namespace doesn't evict")

// cache is the eviction state of one namespace. A new policy or a new store gets a new cache.
type cache struct {
	state    *namespaceState
	data     *store.Namespace
	policy   atollpb.EvictionPolicy
	revision uint64 // Of the namespace's record with that policy.
	tracker  *evict.Tracker

	evictLock   chan struct{} // A semaphore for evictor and for resizing the tracker.
	evictor     *store.Evictor
	released    chan struct{} // Signaled when a batch releases its reserved quota.
	full        atomic.Bool   // A write has found no room, and the cache has stayed nearly full since.
	queued      atomic.Bool   // The cache is in evictionState.queue.
	victimBytes atomic.Int64  // The mean size of the last step's victims.
	progress    atomic.Int64  // The number of transactions that have freed room.
}

// evictionState is the state of a node's background worker.
type evictionState struct {
	pool    *evict.Pool
	scratch sync.Pool // Of *store.EvictScratch.
	wake    chan struct{}
	opened  chan struct{} // Signaled when a cache is created.

	mu     sync.Mutex
	caches map[uint64]*cache
	queue  []*cache
}

// usage is an amount of keys and bytes.
type usage struct{ keys, bytes int64 }

func (u usage) plus(o usage) usage { return usage{u.keys + o.keys, u.bytes + o.bytes} }
func (u usage) half() usage        { return usage{u.keys / 2, u.bytes / 2} }
func (u usage) positive() bool     { return u.keys > 0 || u.bytes > 0 }

// hardLimits returns the limits on keys and bytes. A missing limit is far above any usage.
func (r *rules) hardLimits() usage {
	bound := func(l tenant.Limit) int64 { return int64(min(l.Hard-1, math.MaxInt64/2)) + 1 }
	return usage{bound(r.limits.Keys), bound(r.limits.Bytes)}
}

// excess returns by how much the counters would exceed the limits after adding more. Free room is negative.
func (r *rules) excess(now store.Counters, more usage) usage {
	limit := r.hardLimits()
	return usage{now.Keys + more.keys - limit.keys, now.Bytes + more.bytes - limit.bytes}
}

// spare returns the room that eviction keeps free.
func (c *cache) spare(r *rules, now store.Counters) usage {
	candidates := c.evictor.Candidates(now)
	if candidates <= evict.ExactKeys || !c.full.Load() {
		return usage{}
	}
	spare, victims := r.spareMax(), candidates/spareCandidates
	if spare.keys = min(spare.keys, victims); r.limits.Bytes.Hard != 0 {
		spare.bytes = min(spare.bytes, victims*c.victimBytes.Load())
	}
	return spare
}

// spareMax returns the room that eviction keeps free in a cache that is full and has many keys.
func (r *rules) spareMax() usage {
	limit := r.hardLimits()
	return usage{min(limit.keys/spareShare, spareKeysMax), min(limit.bytes/spareShare, spareBytesMax)}
}

// cacheOf returns the cache of a namespace with a policy, and creates it on first use.
func (e *Executor) cacheOf(st *namespaceState, data *store.Namespace, ns *tenant.Namespace) *cache {
	// A batch with an older view must not bring back an earlier policy.
	current := func(c *cache) bool {
		return c != nil && c.data == data && (c.policy == ns.Eviction || c.revision > ns.ModifiedRevision)
	}
	if c := st.cache.Load(); current(c) {
		return c
	}
	v := &e.eviction
	v.mu.Lock()
	defer v.mu.Unlock()
	if c := st.cache.Load(); current(c) {
		return c
	}
	v.close(v.caches[ns.ID])
	c := &cache{state: st, data: data, policy: ns.Eviction, revision: ns.ModifiedRevision}
	c.evictLock, c.released = make(chan struct{}, 1), make(chan struct{}, 1)
	c.tracker = v.pool.NewTracker(evictionPolicies[ns.Eviction], data.Counters().Keys, e.env.NowMS())
	c.evictor = data.NewEvictor(c.tracker)
	data.Track(c.tracker)
	if v.caches == nil {
		v.caches = make(map[uint64]*cache)
	}
	v.caches[ns.ID] = c
	st.cache.Store(c)
	wakeUp(v.opened) // If ns is from an old view, only a review closes the cache again.
	return c
}

// close frees the memory of a cache, if c is not nil. The caller holds v.mu.
func (v *evictionState) close(c *cache) {
	if c != nil {
		delete(v.caches, c.state.id)
		c.state.cache.Store(nil)
		c.data.Track(nil)
		c.tracker.Close()
	}
}

// prepareCache is called before a batch in a namespace with a policy takes its locks. It returns the tracker for the
// batch's accesses, and wakes the worker if the batch writes and the cache is short of room.
func (e *Executor) prepareCache(sc *scratch, s *Session, locks *store.TxOptions) *evict.Tracker {
	r, data := s.ns.rules, sc.ctx.NS
	c := e.cacheOf(s.ns.state, data, r.of)
	if !locks.Write {
		return c.tracker
	}
	now := data.Counters()
	keys := now.Keys + int64(len(locks.Hashes))
	crowded := c.tracker.Crowded(keys)
	switch {
	case crowded && keys <= resizeKeysMax:
		c.tryResize(keys)
	case !crowded && sc.ctx.crossConnection && c.loopRefills(r, now):
		sc.refill = c
	case crowded || r.excess(now, c.spare(r, now)).positive():
		e.eviction.enqueue(c)
	}
	return c.tracker
}

// tryResize adapts the tracker's memory, unless another goroutine is evicting, which does that too.
func (c *cache) tryResize(keys int64) {
	select {
	case c.evictLock <- struct{}{}:
		c.tracker.Resize(keys)
		<-c.evictLock
	default:
	}
}

func (v *evictionState) enqueue(c *cache) {
	if c.queued.Load() || c.queued.Swap(true) {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.queue = append(v.queue, c)
	wakeUp(v.wake)
}

// dequeue returns the next cache that needs the worker, or nil.
func (v *evictionState) dequeue() *cache {
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.queue) == 0 {
		return nil
	}
	c := v.queue[0]
	if v.queue[0], v.queue = nil, v.queue[1:]; len(v.queue) > 0 {
		wakeUp(v.wake)
	}
	c.queued.Store(false)
	return c
}

// evictStep acquires a store handle for evictBatch. The caller holds c.evictLock, but no store handle.
func (e *Executor) evictStep(c *cache, more usage) (freed usage, needed bool, err error) {
	c.tracker.Resize(c.data.Counters().Keys)
	handle, err := e.node.Acquire(c.state.id)
	if err != nil {
		return freed, false, errNotEvicting
	}
	defer handle.Release()
	return e.evictBatch(c, handle, more, nil)
}

// evictBatch deletes one batch of keys if the cache lacks room for more, besides its spare room. It evicts only once no
// expired key is left. It returns what it has freed, and whether there was anything to do. waits is as in
// store.TxOptions. The caller holds c.evictLock.
func (e *Executor) evictBatch(c *cache, handle StoreHandle, more usage, waits func()) (freed usage, needed bool, err error) {
	ns := handle.View().Namespace(c.state.id)
	if !handle.Primary() || !evicts(ns) || ns.ReadOnly || ns.Suspended || ns.Eviction != c.policy || c.state.cache.Load() != c ||
		handle.Store().Namespace(ns.ID) != c.data || e.Paused(ns.ID) {
		return freed, false, errNotEvicting
	}
	r, now := c.state.rulesOf(ns), c.data.Counters()
	spare := c.spare(r, now)
	if !r.excess(now, more.plus(spare)).positive() {
		return freed, false, nil
	}
	expired, expiredLeft, err := c.data.DeleteExpired(waits)
	freed, now = c.noteFreed(expired), c.data.Counters()
	// Evict can skip the keys that a script has locked, so ErrLocked doesn't end the step.
	if !errors.Is(err, store.ErrLocked) && (err != nil || expiredLeft) || !r.excess(now, more.plus(spare)).positive() {
		return freed, true, err
	}
	goal := r.excess(now, more.plus(spare).plus(spare.half()))
	sc, _ := e.eviction.scratch.Get().(*store.EvictScratch)
	if sc == nil {
		sc = new(store.EvictScratch)
	}
	defer e.eviction.scratch.Put(sc)
	sc.Revision, sc.Waits = handle.View().Revision(), waits
	defer func() { sc.Waits = nil }()
	c.data.Promise(durabilities[ns.Durability], sc.Revision)
	done, err := c.evictor.Evict(sc, store.Counters{Keys: goal.keys, Bytes: goal.bytes})
	if done.Keys > 0 {
		c.victimBytes.Store(done.Bytes / done.Keys)
	}
	return freed.plus(c.noteFreed(done)), true, err
}

// noteFreed records the progress of a transaction that has deleted keys, and returns what it has freed.
func (c *cache) noteFreed(done store.Counters) usage {
	freed := usage{done.Keys, done.Bytes}
	if freed.positive() {
		c.progress.Add(1)
	}
	return freed
}

// evicts reports whether a namespace is served and has a policy that this node knows. ns may be nil.
func evicts(ns *tenant.Namespace) bool {
	if ns == nil || !ns.Eviction.Evicts() || !ns.Active() {
		return false
	}
	_, known := evictionPolicies[ns.Eviction]
	return known && ns.Limits != nil
}

// access says whether a command's use of a key counts as an access for eviction.
type access uint8

const (
	accessNever   access = iota
	accessUsually        // Unless the client has set CLIENT NO-TOUCH.
	accessAlways
)

// accessOf follows Redis, where commands that only inspect a key don't count. A script's commands count one by one.
func accessOf(c *command) access {
	switch name, _, _ := strings.Cut(c.full, "|"); name {
	case "touch":
		return accessAlways
	case "exists", "type", "ttl", "pttl", "expiretime", "pexpiretime", "object", "memory", "scan", "keys", "randomkey", "watch", "import":
		return accessNever
	}
	if c.Flags&family.FlagScript != 0 {
		return accessNever
	}
	return accessUsually
}

// touches reports whether a call of the command by session s counts as an access to its keys.
func (c *command) touches(s *Session) bool {
	return c.access == accessAlways || c.access == accessUsually && !s.noTouch.Load()
}
