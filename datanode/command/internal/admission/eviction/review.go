package eviction

import (
	"maps"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/shard/shardwatch"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

const (
	// The worker reviews the caches that have changed this often, and soon after a change of the view.
	reviewEvery = time.Second
	reviewDelay = 50 * time.Millisecond
	// divisionsAfterChange is how often the memory is divided after a change. A tracker may be locked, or may have to wait for
	// another one to shrink.
	divisionsAfterChange = 3
	// A division visits all caches, so the next one waits for reviewEvery for each cachesPerDivision of them.
	cachesPerDivision = 1000
)

// review is the state of the periodic work that no write triggers. Only Worker.Run accesses it.
type review struct {
	changes  shardwatch.Watcher
	primary  bool      // This node was the primary at the last review.
	divideAt time.Time // The earliest time for the next division of the memory.
}

// reviewChangedShards closes the caches of shards that have lost their policy, were split, or have moved to another group. It queues
// those that exceed their limits, as after a limit was lowered.
func (w *Worker) reviewChangedShards() {
	handle, err := w.node.Acquire(0)
	if err != nil {
		return
	}
	defer handle.Release()
	if handle.Primary() && !w.review.primary { // A replica ignores the shards that exceed their limits.
		w.review.changes = shardwatch.Watcher{}
	}
	w.review.primary = handle.Primary()
	shards, restarted := w.review.changes.Next(handle.Store(), handle.View())
	w.mu.Lock()
	shards = append(shards, w.recheck...)
	w.recheck = nil
	if restarted {
		shards = slices.AppendSeq(shards, maps.Keys(w.caches))
	}
	w.mu.Unlock()
	slices.Sort(shards)
	for _, id := range slices.Compact(shards) {
		w.reviewShard(handle, id)
	}
}

func (w *Worker) reviewShard(handle Handle, id placement.ShardID) {
	view, data := handle.View(), handle.Store()
	shard, ns := view.Shard(id)
	evictsHere := Enabled(ns) && shard.IsActive() && shard.Owner() == tenant.GroupID(handle.Group())
	exceeds := evictsHere && handle.Primary() && LimitsOf(ns.Limits, shard.Slots).WouldExceed(data.Usage(uint64(id)), Usage{})
	if exceeds {
		w.enqueue(w.GetOrCreateCache(w.node.Slot(shard), data.Shard(id), ns, shard))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.caches[id]
	if c == nil {
		return
	}
	w.divisionsLeft = divisionsAfterChange
	switch {
	case exceeds, c.revision > view.Revision(): // The eviction may fail, or a batch with a newer view has opened the cache.
		w.recheck = append(w.recheck, id)
	case !evictsHere || ns.Eviction != c.policy || data.Shard(id) != c.data:
		w.close(c)
	default:
		l, now := LimitsOf(ns.Limits, shard.Slots), c.Counters()
		if spare := c.spareRoom(l, now); !l.WouldExceed(now, Usage{4 * spare.Keys, 4 * spare.Bytes}) {
			c.full.Store(false)
		}
	}
}

// divideMemory divides the memory for access records among the caches, if one of them has recently changed.
func (w *Worker) divideMemory() {
	w.mu.Lock()
	if w.divisionsLeft == 0 || time.Now().Before(w.review.divideAt) {
		w.mu.Unlock()
		return
	}
	w.divisionsLeft--
	caches := slices.Collect(maps.Values(w.caches))
	w.mu.Unlock()
	w.review.divideAt = time.Now().Add(time.Duration(len(caches)/cachesPerDivision) * reviewEvery)
	needs := make([]int64, len(caches))
	for i, c := range caches {
		needs[i] = c.tracker.BytesNeeded(c.Counters().Keys)
	}
	w.pool.RecomputeShare(needs)
	for _, c := range caches {
		c.tryResizeTracker(c.Counters().Keys)
	}
}
