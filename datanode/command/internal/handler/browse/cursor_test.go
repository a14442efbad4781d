package browse

import "testing"

func TestTenantEvictsItsOwnCursors(t *testing.T) {
	var c Cursors
	id := c.add(1, make([]byte, 2000))
	for range 20 {
		c.add(2, make([]byte, 1<<20))
	}
	if _, err := c.find(1, id); err != nil || c.bytes > storedBytesMax {
		t.Errorf("%d bytes are stored: %v", c.bytes, err)
	}
}

func TestNewestCursorIsNotEvicted(t *testing.T) {
	var c Cursors
	for namespace := range uint64(8) {
		c.add(namespace, make([]byte, 1<<20))
	}
	if _, err := c.find(9, c.add(9, make([]byte, 2<<20))); err != nil || c.bytes > storedBytesMax {
		t.Errorf("%d bytes are stored: %v", c.bytes, err)
	}
}
