package command

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
)

// RunEviction runs the background worker that evicts ahead of the limits, until ctx ends. While no namespace has a
// policy, it only looks at new views.
func (e *Executor) RunEviction(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	var changed, opened <-chan struct{} // Both are nil while a review is due, so that nothing postpones it.
	for {
		select {
		case <-ctx.Done():
			return
		case <-changed:
			changed, opened = nil, nil
			timer.Reset(reviewDelay)
		case <-opened:
			changed, opened = nil, nil
			timer.Reset(reviewDelay)
		case <-timer.C:
			if changed, opened = e.node.Changed(), e.eviction.opened; e.reviewCaches() {
				timer.Reset(reviewEvery)
			}
		case <-e.eviction.wake:
			if c := e.eviction.dequeue(); c != nil {
				e.evictAhead(c)
				e.yield()
			}
		}
	}
}

// evictAhead gives a cache one step of eviction, and queues it again if it may need more. After an error, the next
// write or review queues it.
func (e *Executor) evictAhead(c *cache) {
	select {
	case c.evictLock <- struct{}{}:
	default: // A writer is evicting.
		return
	}
	defer func() { <-c.evictLock }()
	if _, needed, err := e.evictStep(c, usage{}); needed && err == nil {
		e.eviction.enqueue(c)
	}
}

// reviewCaches does what no write triggers. It closes the caches of namespaces that have lost their policy or moved to
// another group, divides the memory among the others, and queues those that exceed their limits, as after a limit was
// lowered. It reports whether another review will be needed if the view stays the same.
func (e *Executor) reviewCaches() (again bool) {
	caches, again := e.reviewLimits()
	needs := make([]int64, len(caches))
	for i, c := range caches {
		needs[i] = c.tracker.Need(c.data.Counters().Keys)
	}
	e.eviction.pool.Divide(needs)
	for _, c := range caches {
		c.tryResize(c.data.Counters().Keys)
	}
	return again
}

// reviewLimits is the part of reviewCaches that needs a store handle. It returns the open caches.
func (e *Executor) reviewLimits() (caches []*cache, again bool) {
	handle, err := e.node.Acquire(0)
	if err != nil {
		return nil, true
	}
	defer handle.Release()
	view, data, v := handle.View(), handle.Store(), &e.eviction
	evictsHere := func(ns *tenant.Namespace) bool { return evicts(ns) && ns.Owner() == tenant.GroupID(handle.Group()) }
	for ns := range view.Namespaces() {
		if !evictsHere(ns) {
			continue
		}
		again = true
		r, now := rules{limits: *ns.Limits}, data.Usage(ns.ID)
		if handle.Primary() && r.excess(now, usage{}).positive() {
			v.enqueue(e.cacheOf(e.namespaceState(ns.ID), data.Namespace(ns.ID), ns))
		}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for id, c := range v.caches {
		ns := view.Namespace(id)
		switch {
		case c.revision > view.Revision(): // A batch with a newer view has opened the cache.
		case !evictsHere(ns) || ns.Eviction != c.policy || data.Namespace(id) != c.data:
			v.close(c)
		default:
			r, now := rules{limits: *ns.Limits}, c.data.Counters()
			if spare := c.spare(&r, now); !r.excess(now, usage{4 * spare.keys, 4 * spare.bytes}).positive() {
				c.full.Store(false)
			}
		}
	}
	return slices.Collect(maps.Values(v.caches)), again
}
