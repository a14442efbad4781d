// Package listcache caches values that queries have decoded from lists of index rows, such as the postings of a term.
//
// A query reads a snapshot, so it may use a value only if the list is the same in its snapshot and in the one from which the value was
// built. The cache therefore knows, for each of its lists, a log entry since which the list is unchanged. Only snapshots that include
// that entry read and store values. A change removes the list's values.
package listcache

import (
	"container/list"
	"sync"
)

const (
	// overheadBytes is the approximate memory for the bookkeeping of a list or a value.
	overheadBytes = 256
	// reserveStepBytes is the unit in which the cache borrows memory.
	reserveStepBytes = 256 << 10
)

// Cache is an LRU cache of lists. It is safe for concurrent use.
type Cache struct {
	reserve func(bytes int) (release func())

	mu           sync.Mutex
	lists        map[string]*entry
	order        list.List // Of *entry, the most recently used first.
	lastChange   uint64    // The last log entry that changed any list, cached or not.
	period       uint64    // The number of calls of EvictIdle.
	bytes, limit int
	releases     []func() // One for each borrowed step.
}

type entry struct {
	name    string
	changed uint64 // No later log entry has changed the list.
	values  map[Variant]any
	bytes   int    // Of the values.
	period  uint64 // When the list was last asked for.
	element *list.Element
}

// Variant tells apart the values that are built from one list.
type Variant struct {
	Name       string
	Generation uint64 // Changes when the list's rows are deleted without a call of Changed.
}

// New returns a cache of at most limit bytes. It borrows its memory with reserve, and only as much as it uses.
func New(limit int, reserve func(bytes int) (release func())) *Cache {
	return &Cache{limit: limit, reserve: reserve, lists: map[string]*entry{}}
}

// Changed records that the log entry with the given index changes a list. No snapshot may include that entry before the call.
func (c *Cache) Changed(name []byte, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastChange = index
	if e := c.lists[string(name)]; e != nil {
		c.bytes -= e.bytes
		e.changed, e.values, e.bytes = index, nil, 0
	}
}

// Get returns a value of a list, for the snapshot that ends at the given log entry. If the cache has none, it calls build.
func Get[T any](c *Cache, name []byte, v Variant, snapshot uint64, build func() (value T, bytes int)) T {
	e, cached := c.find(name, v, snapshot)
	if cached != nil {
		return cached.(T)
	}
	value, bytes := build()
	c.store(e, v, snapshot, value, bytes+len(v.Name)+overheadBytes)
	return value
}

// find returns the value if the snapshot may use it. It creates the list's entry, so that changes are noticed from now on.
func (c *Cache) find(name []byte, v Variant, snapshot uint64) (*entry, any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.lists[string(name)]
	if e == nil {
		e = &entry{name: string(name), changed: c.lastChange}
		c.lists[e.name], e.element = e, c.order.PushFront(e)
		c.bytes += len(name) + overheadBytes
		c.fit()
	}
	e.period = c.period
	if c.order.MoveToFront(e.element); e.changed > snapshot {
		return e, nil
	}
	return e, e.values[v]
}

func (c *Cache) store(e *entry, v Variant, snapshot uint64, value any, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lists[e.name] != e || e.changed > snapshot || e.values[v] != nil || e.bytes+bytes > c.limit/2 {
		return
	}
	if e.values == nil {
		e.values = map[Variant]any{}
	}
	e.values[v] = value
	e.bytes += bytes
	c.bytes += bytes
	c.fit()
}

// fit evicts lists until the cache is within its limit, and adjusts the borrowed memory.
func (c *Cache) fit() {
	for c.bytes > c.limit {
		c.evictOldest()
	}
	steps := c.bytes / reserveStepBytes
	for len(c.releases) < steps {
		c.releases = append(c.releases, c.reserve(reserveStepBytes))
	}
	for _, release := range c.releases[steps:] {
		release()
	}
	c.releases = c.releases[:steps]
}

func (c *Cache) evictOldest() {
	e := c.order.Remove(c.order.Back()).(*entry)
	delete(c.lists, e.name)
	c.bytes -= e.bytes + len(e.name) + overheadBytes
}

// EvictIdle evicts the lists that nobody has asked for since the last call.
func (c *Cache) EvictIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.order.Len() > 0 && c.order.Back().Value.(*entry).period < c.period {
		c.evictOldest()
	}
	c.period++
	c.fit()
}

// Close returns the borrowed memory. The cache stores nothing afterwards.
func (c *Cache) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = 0
	c.fit()
}
