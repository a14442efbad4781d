package eviction

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/internal/storage/evict"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Handle keeps one store open until Release, together with a view that is at least as new as the store's data.
type Handle interface {
	View() *tenant.View
	Store() *store.Store
	Group() *atollpb.Group // The group that the store belongs to.
	Primary() bool         // This node is that group's primary.
	Release()
}

// Node is what eviction needs of the node that it runs in.
type Node struct {
	Acquire    func(namespace uint64) (Handle, error) // The namespace is 0 for a review of all caches.
	Changed    func() <-chan struct{}                 // Returns a channel that is closed at the next view.
	Slot       func(placement.Shard) *Slot
	Paused     func(namespace uint64) bool // Reports whether CLIENT PAUSE holds the namespace's writes.
	Durability func(*tenant.Namespace) store.Durability
	NowMS      func() int64
	Meter      work.Meter
	Yield      func() // Yields the processor between two steps.
}

// Worker holds the caches of a node, and evicts in them in the background.
type Worker struct {
	node    Node
	pool    *evict.Pool
	scratch sync.Pool // Of *store.EvictScratch.
	wake    chan struct{}
	review  review

	mu            sync.Mutex
	caches        map[placement.ShardID]*Cache
	queue         []*Cache
	recheck       []placement.ShardID // The shards that the next review checks even if they haven't changed.
	divisionsLeft int                 // How often the memory must still be divided anew.
}

// NewWorker returns a worker whose caches share memoryBytes for their access records.
func NewWorker(node Node, memoryBytes int64) *Worker {
	return &Worker{
		node: node, pool: evict.NewPool(memoryBytes), caches: make(map[placement.ShardID]*Cache),
		wake: make(chan struct{}, 1),
	}
}

// Pool returns the memory that the caches share for their access records.
func (w *Worker) Pool() *evict.Pool { return w.pool }

// GetOrCreateCache returns the cache of a shard of ns, for which Enabled must be true, and creates it on first use. slot and data are
// those of the shard.
func (w *Worker) GetOrCreateCache(slot *Slot, data *store.Namespace, ns *tenant.Namespace, shard placement.Shard) *Cache {
	c := slot.Load()
	if !c.isFor(data, ns) {
		c = w.open(slot, data, ns, shard)
	}
	c.setLimits(ns.Limits)
	return c
}

// isFor reports whether c, which may be nil, is the cache for data and ns. A batch with an older view must not bring
// back an earlier policy.
func (c *Cache) isFor(data *store.Namespace, ns *tenant.Namespace) bool {
	return c != nil && c.data == data && (c.policy == ns.Eviction || c.revision > ns.ModifiedRevision)
}

func (w *Worker) open(slot *Slot, data *store.Namespace, ns *tenant.Namespace, shard placement.Shard) *Cache {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c := slot.Load(); c.isFor(data, ns) {
		return c
	}
	if old := w.caches[shard.ID]; old != nil {
		w.close(old)
	}
	c := &Cache{worker: w, slot: slot, shard: shard, data: data, policy: ns.Eviction, revision: ns.ModifiedRevision}
	c.lock, c.released = make(chan struct{}, 1), make(chan struct{}, 1)
	c.limits.Store(ns.Limits)
	c.tracker = w.pool.NewTracker(policies[ns.Eviction], data.Counters().Keys, w.node.NowMS())
	c.evictor = data.NewEvictor(c.tracker)
	data.SetEvictionTracker(c.tracker)
	w.caches[shard.ID] = c
	slot.cache.Store(c)
	w.recheck = append(w.recheck, shard.ID) // If ns is from an old view, only a review closes the cache again.
	return c
}

// close frees the memory of a cache. The caller holds w.mu.
func (w *Worker) close(c *Cache) {
	delete(w.caches, c.shard.ID)
	c.slot.cache.Store(nil)
	c.data.SetEvictionTracker(nil)
	c.tracker.Close()
	w.divisionsLeft = divisionsAfterChange
}

// smallCacheKeys is the size up to which the fixed cost of a Cache outweighs its access records.
const smallCacheKeys = 256

// IsWorthKeeping reports whether the slot of an idle namespace has a cache whose access records matter. Those of a small cache that is
// less than half full don't: it must be in use for a while before it evicts, and new records will then tell which keys are hot.
func (s *Slot) IsWorthKeeping() bool {
	c := s.Load()
	if c == nil {
		return false
	}
	now := c.Counters()
	return now.Keys > smallCacheKeys || c.Limits().WouldExceed(now, Usage{now.Keys, now.Bytes})
}

// CloseCache frees the slot's cache, if it has one.
func (w *Worker) CloseCache(slot *Slot) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c := slot.Load(); c != nil {
		w.close(c)
	}
}

func (w *Worker) enqueue(c *Cache) {
	if c.queued.Load() || c.queued.Swap(true) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue = append(w.queue, c)
	signal(w.wake)
}

// dequeue returns the next cache that needs the worker, or nil.
func (w *Worker) dequeue() *Cache {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) == 0 {
		return nil
	}
	c := w.queue[0]
	if w.queue[0], w.queue = nil, w.queue[1:]; len(w.queue) > 0 {
		signal(w.wake)
	}
	c.queued.Store(false)
	return c
}

// Run evicts ahead of the limits until ctx ends.
func (w *Worker) Run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	var changed <-chan struct{} // Nil while a review is due, so that nothing postpones it.
	for {
		select {
		case <-ctx.Done():
			return
		case <-changed:
			changed = nil
			timer.Reset(reviewDelay)
		case <-timer.C:
			changed = w.node.Changed()
			w.reviewChangedShards()
			w.divideMemory()
			timer.Reset(reviewEvery)
		case <-w.wake:
			if c := w.dequeue(); c != nil {
				w.evictBackgroundBatch(c)
				w.node.Yield()
			}
		}
	}
}

// evictBackgroundBatch gives a cache one step of eviction, and queues it again if it may need more. After an error, the next
// write or review queues it.
func (w *Worker) evictBackgroundBatch(c *Cache) {
	if !c.tryLock() { // A writer is evicting.
		return
	}
	defer c.Unlock()
	endStep, admitted := w.node.Meter.BeginStep(uint64(c.shard.ID), work.Evict)
	if !admitted {
		w.reviewAgain(c)
		return
	}
	defer endStep()
	if _, needed, err := c.EvictBatch(Usage{}); needed && err == nil {
		w.enqueue(c)
	}
}

// reviewAgain makes the next review queue the cache if it exceeds its limits.
func (w *Worker) reviewAgain(c *Cache) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Contains(w.recheck, c.shard.ID) {
		w.recheck = append(w.recheck, c.shard.ID)
	}
}
