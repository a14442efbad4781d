package cursors

import "testing"

func TestLeastRecentNamespaceLosesItsCursors(t *testing.T) {
	var c Tables
	first, second := c.Of(0), c.Of(1)
	for id := uint64(2); id < tablesMax; id++ {
		c.Of(id)
	}
	c.Of(0)
	c.Of(tablesMax)
	if keptFirst, keptSecond := c.Of(0) == first, c.Of(1) == second; !keptFirst || keptSecond {
		t.Errorf("kept the recently used table: %v; kept the oldest table: %v", keptFirst, keptSecond)
	}
}
