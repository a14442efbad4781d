// Package listcache caches values that queries have decoded from lists of index rows, such as the postings of a term.
//
// A query reads a snapshot, so it may use a value only if the list is the same in its snapshot and in the one from which the value was
// built. The cache therefore knows, for each of its lists, a log entry since which the list is unchanged. Only snapshots that include
// that entry read and store values. A change removes the list's values.
//
// Nearly every write changes the list of a common word, and building its value again would cost more than the query. So a list whose
// readers can patch a value keeps its values, and logs the numbers of its changed rows since that entry instead.
package listcache

import (
	"container/list"
	"slices"
	"sort"
	"sync"

	"github.com/atolldb/atoll/datanode/store/internal/cache/loan"
)

const (
	// overheadBytes is the approximate memory for the bookkeeping of a list or a value.
	overheadBytes = 256
	// changesMax is the length at which a list's log loses its older half, and changeBytes is the size of a change.
	changesMax, changeBytes = 2048, 16
)

// Cache is an LRU cache of lists. It is safe for concurrent use.
type Cache struct {
	mu           sync.Mutex
	lists        map[string]*entry
	order        list.List // Of *entry, the most recently used first.
	lastChange   uint64    // The last log entry that changed any list, cached or not.
	period       uint64    // The number of calls of EvictIdle.
	bytes, limit int
	loan         loan.Loan
}

type entry struct {
	name      string
	since     uint64 // No later log entry has changed the list, except as in changes.
	patchable bool
	changes   []change // In the order of their log entries.
	keyLog    keyLog   // Replaces changes in an entry of WatchKeys.
	values    map[Variant]cached
	bytes     int    // Of the values.
	period    uint64 // When the list was last asked for.
	element   *list.Element
}

type change struct{ index, row uint64 }

type cached struct {
	value    any
	bytes    int
	snapshot uint64 // From which it was built.
}

// Variant tells apart the values that are built from one list.
type Variant struct {
	Name       string
	Generation uint64 // Changes when the list's rows are deleted without a call of Changed.
}

// New returns a cache of at most limit bytes. It borrows its memory with reserve, and only as much as it uses.
func New(limit int, reserve func(bytes int) (release func())) *Cache {
	return &Cache{limit: limit, loan: loan.Loan{Reserve: reserve}, lists: map[string]*entry{}}
}

// Changed records that the log entry with the given index changes a list's row. No snapshot may include that entry before the call.
func (c *Cache) Changed(name []byte, row, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastChange = index
	switch e := c.lists[string(name)]; {
	case e == nil:
	case !e.patchable:
		e.since = index
		c.dropValues(e)
	default:
		if len(e.changes) == changesMax {
			e.since = e.changes[changesMax/2-1].index
			e.changes = slices.Delete(e.changes, 0, changesMax/2)
		}
		before := cap(e.changes)
		e.changes = append(e.changes, change{index, row})
		c.bytes += (cap(e.changes) - before) * changeBytes
		c.fit()
	}
}

func (c *Cache) dropValues(e *entry) {
	c.bytes -= e.bytes
	e.values, e.bytes = nil, 0
}

// HasRoom reports whether a value of about that size would be stored.
func (c *Cache) HasRoom(bytes int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return bytes <= c.limit/3
}

// Get returns a value of a list, for the snapshot that ends at the given log entry. If the cache has none, it calls build. If it
// has that of an earlier or later snapshot, and patch isn't nil, it calls patch with the ascending numbers of the rows that may differ.
func Get[T any](c *Cache, name []byte, v Variant, snapshot uint64, build func() (T, int), patch func(T, []uint64) (T, int)) (value T) {
	e, old, changed := c.find(name, v, snapshot, patch != nil)
	var bytes int
	switch {
	case old != nil && changed == nil:
		return old.(T)
	case old != nil && patch != nil:
		slices.Sort(changed)
		value, bytes = patch(old.(T), slices.Compact(changed))
	default:
		value, bytes = build()
	}
	c.store(e, v, cached{value, bytes + len(v.Name) + overheadBytes, snapshot})
	return value
}

// find returns the value if it knows in which rows the snapshot differs. It creates the list's entry, so that changes are noticed
// from now on.
func (c *Cache) find(name []byte, v Variant, snapshot uint64, patchable bool) (_ *entry, value any, changed []uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.use(name, c.lastChange)
	e.patchable = e.patchable || patchable
	old := e.values[v]
	from, to := min(old.snapshot, snapshot), max(old.snapshot, snapshot)
	if from < e.since {
		return e, nil, nil
	}
	first := sort.Search(len(e.changes), func(i int) bool { return e.changes[i].index > from })
	for _, x := range e.changes[first:] {
		if x.index <= to {
			changed = append(changed, x.row)
		}
	}
	return e, old.value, changed
}

// use returns an entry, which it creates as unchanged since the given log entry if there is none.
func (c *Cache) use(name []byte, since uint64) *entry {
	e := c.lists[string(name)]
	if e == nil {
		e = &entry{name: string(name), since: since}
		c.lists[e.name] = e
		e.element = c.order.PushFront(e)
		c.bytes += len(name) + overheadBytes
		c.fit()
	}
	c.touch(e)
	return e
}

func (c *Cache) touch(e *entry) {
	e.period = c.period
	c.order.MoveToFront(e.element)
}

func (c *Cache) store(e *entry, v Variant, x cached) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lists[e.name] != e || x.snapshot < max(e.since, e.values[v].snapshot) || x.bytes > c.limit/2 {
		return
	}
	if e.values == nil || e.bytes-e.values[v].bytes+x.bytes > c.limit/2 {
		c.dropValues(e)
		e.values = map[Variant]cached{}
	}
	growth := x.bytes - e.values[v].bytes
	e.values[v] = x
	e.bytes += growth
	c.bytes += growth
	c.fit()
}

// fit evicts lists until the cache is within its limit, and adjusts the borrowed memory.
func (c *Cache) fit() {
	for c.bytes > c.limit {
		c.evictOldest()
	}
	c.loan.Resize(c.bytes)
}

func (c *Cache) evictOldest() { c.evict(c.order.Back().Value.(*entry)) }

func (c *Cache) evict(e *entry) {
	c.order.Remove(e.element)
	delete(c.lists, e.name)
	c.bytes -= e.bytes + cap(e.changes)*changeBytes + e.keyLog.bytes + len(e.name) + overheadBytes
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
