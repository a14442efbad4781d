// Package scriptcache shares a node's memory budget among the namespaces' caches of compiled scripts and function
// libraries. When the budget refuses more compiled code, it chooses the cache that must give some up.
package scriptcache

import (
	"iter"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/atolldb/atoll/datanode/script"
)

// A cache is small if it takes at most 1/smallCachePart of the node's memory budget. A namespace whose own scripts need
// more than that may not evict from another namespace's small cache. A namespace whose scripts need less may do so,
// because many small caches together can fill the budget.
const smallCachePart = 256

// Caches are one namespace's caches, of scripts and of function libraries.
type Caches [2]*script.Cache

// Pool is the caches of all namespaces of a node.
type Pool struct {
	Budget     *budget.Node
	Bytes      *atomic.Int64 // Counts the memory of all caches.
	Namespaces iter.Seq[Caches]
}

// Init prepares the caches of a new namespace, which are charged to its account.
func (p Pool) Init(own Caches, account *budget.Account) {
	reclaim := func(bytes int, refused *budget.Error) bool { return p.reclaim(own, bytes, refused) }
	for _, cache := range own {
		cache.All, cache.Memory, cache.Reclaim = p.Bytes, account, reclaim
	}
}

// reclaim makes room when the budget won't let a namespace cache more compiled code. bytes is the size that was refused.
// reclaim halves the cache with the most evictable code, and reports whether it evicted anything. It considers other
// namespaces' caches only if the node's limit was reached, rather than the namespace's own limit.
func (p Pool) reclaim(own Caches, bytes int, refused *budget.Error) bool {
	var largest *script.Cache
	limit, needed := 0, bytes
	for _, cache := range own {
		evictable, fixed := cache.Retained()
		if needed += fixed; evictable > limit {
			largest, limit = cache, evictable
		}
	}
	if refused.Max == 0 {
		if small := p.Budget.Limit() / smallCachePart; needed > small {
			limit = max(limit, small)
		}
		for other := range p.Namespaces {
			for _, cache := range other {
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
