package rangecache

import (
	"fmt"
	"testing"

	"github.com/atolldb/atoll/datanode/store/internal/cache/loan"
)

// The tests of package store compare the cached rows with a model. These are about the cache's size.

func newCache(limit int, borrowed *int) *Cache {
	return New(limit, func(bytes int) func() {
		*borrowed += bytes
		return func() { *borrowed -= bytes }
	})
}

// addEmpty caches that there is no row with a prefix.
func addEmpty(c *Cache, prefix string) {
	c.Add(new(Builder).Finish(len(prefix), []byte(prefix), []byte(prefix+"\xff"), false))
}

func isCached(c *Cache, prefix string) bool {
	page, _ := c.Find([]byte(prefix), []byte(prefix), false)
	return page != nil
}

func TestMemoryIsBoundedAndReturned(t *testing.T) {
	const limit = 4 * loan.StepBytes
	borrowed := 0
	c := newCache(limit, &borrowed)
	addEmpty(c, "hot")
	for i := range 2000 {
		prefix := fmt.Sprintf("%04d", i)
		addEmpty(c, prefix)
		c.Set([]byte(prefix+"row"), len(prefix), make([]byte, 2000))
		if c.Bytes() > limit || borrowed <= c.Bytes()-loan.StepBytes || !isCached(c, "hot") {
			t.Fatalf("%d bytes, %d borrowed, the hot page is cached: %v", c.Bytes(), borrowed, isCached(c, "hot"))
		}
	}
	c.EvictIdle()
	isCached(c, "hot")
	c.EvictIdle()
	if c.order.Len() != 1 || !isCached(c, "hot") || borrowed != 0 {
		t.Errorf("%d pages are left, with %d borrowed bytes", c.order.Len(), borrowed)
	}
	c.EvictPrefix("h")
	if !c.IsEmpty() || c.Bytes() != 0 {
		t.Errorf("%d bytes are left", c.Bytes())
	}
}

func TestUnreadPagesStopGrowing(t *testing.T) {
	c := newCache(1<<30, new(int))
	addEmpty(c, "q")
	for i := range 100 * unreadWritesMax {
		c.Set(fmt.Appendf(nil, "q%09d", i), 1, make([]byte, 100))
	}
	if c.Bytes() > 200*unreadWritesMax {
		t.Errorf("%d bytes for a collection that nobody reads", c.Bytes())
	}
}

func TestQueueLeavesNoEmptyPages(t *testing.T) {
	const length = 3 * pageRows
	c := newCache(1<<30, new(int))
	addEmpty(c, "q")
	for i := range 100 * length {
		head, tail := fmt.Appendf(nil, "q%09d", i), fmt.Appendf(nil, "q%09d", i+length)
		c.Find(tail[:1], tail, false)
		c.Set(tail, 1, nil)
		c.Find(head[:1], head, false)
		c.Delete(head, 1)
	}
	if c.order.Len() > 4 || !isCached(c, "q") {
		t.Errorf("%d pages", c.order.Len())
	}
}
