package command

import "testing"

func TestLeastRecentNamespaceLosesItsCursors(t *testing.T) {
	var c cursorTables
	first, second := c.forNamespace(0), c.forNamespace(1)
	for id := uint64(2); id < cursorTablesMax; id++ {
		c.forNamespace(id)
	}
	c.forNamespace(0)
	c.forNamespace(cursorTablesMax)
	if keptFirst, keptSecond := c.forNamespace(0) == first, c.forNamespace(1) == second; !keptFirst || keptSecond {
		t.Errorf("kept the recently used table: %v; kept the oldest table: %v", keptFirst, keptSecond)
	}
}
