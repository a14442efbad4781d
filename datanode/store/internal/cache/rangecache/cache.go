// Package rangecache keeps ranges of hot collections' rows in memory, in order.
//
// The simple way to read a range is a merging iterator over the write buffers and Pebble. Positioning it costs more than a whole
// GET, and in a collection that keeps changing it also steps over every deleted row. A cache of results wouldn't help, because such a
// collection changes between any two reads. So this cache holds pages, each with all rows of one key range, and every write is applied
// to its page. A small collection is one page. Of a large one, only the ranges that are read are cached, such as the head of a queue.
//
// What must hold:
//
//   - A page has exactly the committed rows of its range. The pages of a collection don't overlap.
//   - Readers use a page without the cache's mutex. The lock of the collection's Redis key keeps them apart from Set, Delete and
//     DeleteRange, which change pages in place. A reader must hold that lock from the scan that builds a page until Add.
//   - Add and eviction may run beside readers, and therefore never change a page's rows or bounds.
//
// A page that is written much more often than it is read costs more than it saves, and is dropped. A full cache admits only some of
// the misses, so that reads of cold data don't pay for pages that are evicted before their second use.
package rangecache

import (
	"bytes"
	"container/list"
	"math/rand/v2"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store/internal/cache/loan"
)

const (
	// unreadWritesMax is the number of writes since its last read at which a page is dropped.
	unreadWritesMax = 256
	// A full cache admits one in admitOneIn misses.
	admitOneIn = 16
)

// Cache is an LRU cache of pages. It is safe for concurrent use.
type Cache struct {
	nonEmpty atomic.Bool

	mu           sync.Mutex
	collections  map[string]*collection // By their prefixes.
	order        list.List              // Of *Page, the most recently read first.
	period       uint64                 // The number of calls of EvictIdle.
	bytes, limit int
	loan         loan.Loan
}

// collection holds the pages of the rows with one prefix, in order.
type collection struct {
	prefix string
	pages  []*Page
}

// search returns the index of the first page that ends after key.
func (of *collection) search(key []byte) int {
	return sort.Search(len(of.pages), func(i int) bool { return bytes.Compare(of.pages[i].To, key) > 0 })
}

// New returns a cache of at most limit bytes, which it borrows from reserve.
func New(limit int, reserve func(bytes int) (release func())) *Cache {
	return &Cache{collections: make(map[string]*collection), limit: limit, loan: loan.Loan{Reserve: reserve}}
}

// Gap is the range of keys between two pages. A nil bound is the end of the collection.
type Gap struct {
	From, To []byte
	Admitted bool // The caller should load a page.
}

// Find returns the page in which a scan from key begins, or else the gap. A reverse scan begins before key.
func (c *Cache) Find(prefix, key []byte, reverse bool) (*Page, Gap) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var gap Gap
	if of := c.collections[string(prefix)]; of != nil {
		i := of.search(key)
		if reverse && i > 0 && bytes.Equal(of.pages[i-1].To, key) {
			i--
		}
		if i < len(of.pages) {
			p := of.pages[i]
			if order := bytes.Compare(p.From, key); order < 0 || order == 0 && !reverse {
				c.markRead(p)
				return p, gap
			}
			gap.To = p.From
		}
		if i > 0 {
			gap.From = of.pages[i-1].To
		}
	}
	gap.Admitted = c.bytes+4*pageBytes < c.limit || c.limit > 0 && rand.IntN(admitOneIn) == 0
	return nil, gap
}

func (c *Cache) markRead(p *Page) {
	if p.TooLarge { // The page must expire, because the large row may be gone.
		return
	}
	p.period = c.period
	p.unreadWrites = 0
	c.order.MoveToFront(p.element)
}

// Add stores a page, unless another reader has meanwhile stored a part of its range.
func (c *Cache) Add(p *Page) {
	c.mu.Lock()
	defer c.mu.Unlock()
	prefix := p.From[:p.prefixLen]
	of := c.collections[string(prefix)]
	if of == nil {
		of = &collection{prefix: string(prefix)}
		c.collections[of.prefix] = of
	}
	i := of.search(p.From)
	if i < len(of.pages) && bytes.Compare(of.pages[i].From, p.To) < 0 {
		return
	}
	c.insert(of, i, p)
	c.joinNeighbours(of, i)
	c.fit()
}

// IsEmpty reports whether writes have no page to update.
func (c *Cache) IsEmpty() bool { return !c.nonEmpty.Load() }

// Set applies the write of a row whose key begins with a prefix of prefixLen bytes.
func (c *Cache) Set(key []byte, prefixLen int, value []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p, i := c.pageToWrite(key, prefixLen)
	if p == nil {
		return
	}
	defer c.fit()
	name := key[prefixLen:]
	if len(name)+len(value) > RowBytesMax {
		c.remove(p.of, i)
		return
	}
	p.set(name, value)
	if p.mustSplit() {
		c.insert(p.of, i+1, p.split())
	}
	c.recount(p)
}

// Delete applies the deletion of a row.
func (c *Cache) Delete(key []byte, prefixLen int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p, i := c.pageToWrite(key, prefixLen)
	if p == nil {
		return
	}
	if at, found := p.find(key[prefixLen:]); found {
		p.deleteRows(at, at+1)
	}
	if p.Len() == 0 {
		c.joinNeighbours(p.of, i)
	}
}

// pageToWrite returns the page that must be updated for a key, and its index, or nil.
func (c *Cache) pageToWrite(key []byte, prefixLen int) (p *Page, i int) {
	of := c.collections[string(key[:prefixLen])]
	if of == nil {
		return nil, 0
	}
	i = of.search(key)
	if i == len(of.pages) || bytes.Compare(of.pages[i].From, key) > 0 {
		return nil, 0
	}
	p = of.pages[i]
	p.unreadWrites++
	if p.unreadWrites > unreadWritesMax {
		c.remove(of, i)
		c.fit()
		return nil, 0
	}
	if p.TooLarge {
		return nil, 0
	}
	return p, i
}

// DeleteRange applies the deletion of a collection's rows in [from, to).
func (c *Cache) DeleteRange(prefix, from, to []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	of := c.collections[string(prefix)]
	if of == nil || bytes.Compare(from, to) >= 0 {
		return
	}
	for i := of.search(from); i < len(of.pages) && bytes.Compare(of.pages[i].From, to) < 0; {
		p := of.pages[i]
		p.deleteRows(p.Search(from), p.Search(to))
		if p.Len() == 0 {
			c.remove(of, i)
		} else {
			i++
		}
	}
	c.fit()
}

// EvictPrefix evicts the pages of all collections whose keys begin with prefix.
func (c *Cache) EvictPrefix(prefix string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, of := range c.collections {
		for len(of.pages) > 0 && strings.HasPrefix(of.prefix, prefix) {
			c.remove(of, len(of.pages)-1)
		}
	}
	c.fit()
}

// EvictIdle evicts the pages that nobody has read since the last call. It takes the mutex for one page at a time.
func (c *Cache) EvictIdle() {
	for c.evictIdlePage() {
		continue
	}
}

// evictIdlePage evicts the oldest page if it is idle, and otherwise begins the next period.
func (c *Cache) evictIdlePage() (evicted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.order.Len() == 0 || c.oldest().period == c.period {
		c.period++
		return false
	}
	c.evictOldest()
	c.fit()
	return true
}

// Close returns the borrowed memory. The cache stores nothing afterwards.
func (c *Cache) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = 0
	c.fit()
}

// Bytes returns the memory of all pages.
func (c *Cache) Bytes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

// joinNeighbours joins page i with the pages on both sides, if they are small enough. Otherwise a queue would leave a trail of empty
// pages, and scans from ever lower keys one of tiny pages.
func (c *Cache) joinNeighbours(of *collection, i int) {
	for _, lower := range [...]int{i, i - 1} {
		if lower < 0 || lower+1 >= len(of.pages) || !mayJoin(of.pages[lower], of.pages[lower+1]) {
			continue
		}
		c.insert(of, lower, join(of.pages[lower], of.pages[lower+1]))
		c.remove(of, lower+2)
		c.remove(of, lower+1)
	}
}

func (c *Cache) insert(of *collection, i int, p *Page) {
	of.pages = slices.Insert(of.pages, i, p)
	p.of = of
	p.period = c.period
	p.element = c.order.PushFront(p)
	c.recount(p)
	c.nonEmpty.Store(true)
}

func (c *Cache) remove(of *collection, i int) {
	p := of.pages[i]
	c.order.Remove(p.element)
	c.bytes -= p.countedBytes
	of.pages = slices.Delete(of.pages, i, i+1)
	if len(of.pages) == 0 {
		delete(c.collections, of.prefix)
		c.nonEmpty.Store(len(c.collections) > 0)
	}
}

func (c *Cache) recount(p *Page) {
	size := p.memoryBytes()
	c.bytes += size - p.countedBytes
	p.countedBytes = size
}

func (c *Cache) oldest() *Page { return c.order.Back().Value.(*Page) }

func (c *Cache) evictOldest() {
	p := c.oldest()
	c.remove(p.of, p.of.search(p.From))
}

// fit evicts pages until the cache is within its limit, and adjusts the borrowed memory.
func (c *Cache) fit() {
	for c.bytes > c.limit {
		c.evictOldest()
	}
	c.loan.Resize(c.bytes)
}
