package script

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
)

// The cache evicts the least recently used scripts when it is full, and accounts for the memory that it uses.
func TestCache(t *testing.T) {
	var all atomic.Int64
	c := Cache{All: &all}
	take := func(i int) *Script {
		s, err := c.GetOrCompile(fmt.Appendf(nil, "return %d --%s", i, strings.Repeat("x", cacheBytes/10)))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	first, second := take(0), take(1)
	if take(0) != first {
		t.Error("the same text was compiled twice")
	}
	for i := 2; i < 10; i++ {
		take(i)
	}
	if c.Find(first.SHA) != first || c.Has(second.SHA) {
		t.Error("it isn't the script that was called longest ago that is gone")
	}
	scripts, bytes := c.Size()
	if scripts != 9 || bytes > cacheBytes || int64(bytes) != all.Load() {
		t.Errorf("%d scripts take %d bytes, and all caches %d", scripts, bytes, all.Load())
	}
	if c.EvictHalf(); !c.Has(first.SHA) {
		t.Error("the last one that was called is gone")
	}
	if _, less := c.Size(); less > bytes/2 || int64(less) != all.Load() {
		t.Errorf("half of %d bytes are %d, and all caches take %d", bytes, less, all.Load())
	}
	if c.Flush(); c.Has(first.SHA) || all.Load() != 0 {
		t.Errorf("after a flush: %d bytes", all.Load())
	}
}
