package command

import (
	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/atolldb/atoll/datanode/script"
)

// The namespaces' caches of compiled scripts and function libraries share the node's memory budget. When the budget refuses more
// compiled code, one cache must give some up.

// A cache is small if it takes at most 1/smallCachePart of the node's memory budget. A namespace whose own scripts need
// more than that may not evict from another namespace's small cache. A namespace whose scripts need less may do so,
// because many small caches together can fill the budget.
const smallCachePart = 256

// scriptCaches returns the namespace's caches of compiled code.
func (st *namespaceState) scriptCaches() [2]*script.Cache {
	return [2]*script.Cache{&st.scripts, &st.libraries}
}

// initScriptCaches prepares the caches of a new namespace, which are charged to its account.
func (e *Executor) initScriptCaches(st *namespaceState) {
	for _, cache := range st.scriptCaches() {
		cache.All = &e.stats.scripts
		cache.Memory = st.memory
		cache.Reclaim = func(bytes int, refused *budget.Error) bool { return e.reclaimScriptMemory(st, bytes, refused) }
	}
}

// reclaimScriptMemory makes room when the budget won't let a namespace cache more compiled code. bytes is the size that was refused.
// It halves the cache with the most evictable code, and reports whether it evicted anything. It considers other
// namespaces' caches only if the node's limit was reached, rather than the namespace's own limit.
func (e *Executor) reclaimScriptMemory(st *namespaceState, bytes int, refused *budget.Error) bool {
	var largest *script.Cache
	limit, needed := 0, bytes
	for _, cache := range st.scriptCaches() {
		evictable, fixed := cache.Retained()
		needed += fixed
		if evictable > limit {
			largest = cache
			limit = evictable
		}
	}
	if refused.Max == 0 {
		if small := e.budget.Limit() / smallCachePart; needed > small {
			limit = max(limit, small)
		}
		for other := range e.stats.namespaceStates {
			for _, cache := range other.scriptCaches() {
				if evictable, _ := cache.Retained(); evictable > limit {
					largest = cache
					limit = evictable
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
