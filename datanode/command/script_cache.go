package command

import (
	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/atolldb/atoll/datanode/script"
)

// scriptCaches returns the namespace's caches of compiled code.
func (st *namespaceState) scriptCaches() [2]*script.Cache {
	return [...]*script.Cache{&st.scripts, &st.libraries}
}

// initScripts prepares the script caches of a new namespace.
func (e *Executor) initScripts(st *namespaceState) {
	reclaim := func(bytes int, refused *budget.Error) bool { return e.reclaimScripts(st, bytes, refused) }
	for _, cache := range st.scriptCaches() {
		cache.All, cache.Memory, cache.Reclaim = &e.stats.scripts, st.memory, reclaim
	}
}

// A script cache is small if it takes at most 1/smallCachePart of the node's memory budget. A namespace whose own
// scripts need more than that may not evict from another namespace's small cache. A namespace whose scripts need less
// may do so, because many small caches together can fill the budget.
const smallCachePart = 256

// reclaimScripts makes room when the memory budget won't let a namespace cache more compiled code. bytes is the size
// that was refused. reclaimScripts halves the cache with the most evictable code, and reports whether it evicted
// anything. It considers other namespaces' caches only if the node's limit was reached, rather than the namespace's own
// limit.
func (e *Executor) reclaimScripts(st *namespaceState, bytes int, refused *budget.Error) bool {
	var largest *script.Cache
	limit, needed := 0, bytes
	for _, cache := range st.scriptCaches() {
		evictable, fixed := cache.Retained()
		if needed += fixed; evictable > limit {
			largest, limit = cache, evictable
		}
	}
	if refused.Max == 0 {
		if small := e.budget.Limit() / smallCachePart; needed > small {
			limit = max(limit, small)
		}
		for other := range e.namespaceStates {
			for _, cache := range other.scriptCaches() {
				if evictable, _ := cache.Retained(); evictable > limit {
					largest, limit = cache, evictable
				}
			}
		}
	} else if needed > refused.Max { // Evicting everything would not be enough.
		return false
	}
	if largest == nil {
		return false
	}
	largest.EvictHalf()
	return true
}
