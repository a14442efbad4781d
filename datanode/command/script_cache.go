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

// cacheScript compiles a script, and keeps it until SCRIPT FLUSH.
func (e *Executor) cacheScript(st *namespaceState, source []byte) (*script.Script, error) {
	return st.scripts.Load(source)
}

// smallCachePart is the part of the node's budget up to which a cache is small. A namespace that needs more than that can't evict another
// namespace's small cache. One that needs less can: many small caches together may have filled the node.
const smallCachePart = 256

// reclaimScripts halves the cache with the most evictable code, after the budget has refused to retain so many bytes for a namespace. It reports
// whether it has evicted anything. Other namespaces' caches are considered only if it is the node that has no room.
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
		for _, other := range e.stats.namespaces.Range {
			for _, cache := range other.(*namespaceState).scriptCaches() {
				if evictable, _ := cache.Retained(); evictable > limit {
					largest, limit = cache, evictable
				}
			}
		}
	} else if needed > refused.Max { // evicting everything wouldn't be enough
		return false
	}
	if largest == nil {
		return false
	}
	largest.Halve()
	return true
}
