package cursors

import "testing"

func TestLeastRecentNamespaceLosesItsCursors(t *testing.T) {
	var c Tables
	first, second := c.ForNamespace(0), c.ForNamespace(1)
	for id := uint64(2); id < tablesMax; id++ {
		c.ForNamespace(id)
	}
	c.ForNamespace(0)
	c.ForNamespace(tablesMax)
	if keptFirst, keptSecond := c.ForNamespace(0) == first, c.ForNamespace(1) == second; !keptFirst || keptSecond {
		t.Errorf("kept the recently used table: %v; kept the oldest table: %v", keptFirst, keptSecond)
	}
}
