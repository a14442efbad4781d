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

// compiledCode holds a namespace's caches of compiled code, with the account that they are charged to. It outlasts the
// namespaceState of an idle namespace.
type compiledCode struct {
	memory    *budget.Account // The namespace's only account.
	scripts   script.Cache
	libraries script.Cache // The compiled function libraries.
}

// isUnused reports whether the caches and the account are empty.
func (code *compiledCode) isUnused() bool {
	_, scriptBytes := code.scripts.Size()
	_, libraryBytes := code.libraries.Size()
	return scriptBytes+libraryBytes+code.memory.Used() == 0
}

// scriptCaches returns the namespace's caches of compiled code.
func (code *compiledCode) scriptCaches() [2]*script.Cache {
	return [2]*script.Cache{&code.scripts, &code.libraries}
}

// newCompiledCode returns empty caches with a new account.
func (e *Executor) newCompiledCode() *compiledCode {
	code := &compiledCode{memory: e.budget.NewAccount()}
	for _, cache := range code.scriptCaches() {
		cache.All = &e.stats.scripts
		cache.Memory = code.memory
		cache.Reclaim = func(bytes int, refused *budget.Error) bool { return e.reclaimScriptMemory(code, bytes, refused) }
	}
	return code
}

// reclaimScriptMemory makes room when the budget won't let a namespace cache more compiled code. bytes is the size that was refused.
// It halves the cache with the most evictable code, and reports whether it evicted anything. It considers other
// namespaces' caches only if the node's limit was reached, rather than the namespace's own limit.
func (e *Executor) reclaimScriptMemory(code *compiledCode, bytes int, refused *budget.Error) bool {
	var largest *script.Cache
	limit, needed := 0, bytes
	for _, cache := range code.scriptCaches() {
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
		for _, other := range e.stats.namespaces.allCode() {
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
