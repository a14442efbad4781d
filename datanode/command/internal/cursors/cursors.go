// Package cursors holds the SCAN cursors of all namespaces of a node, in bounded memory.
package cursors

import (
	"container/list"
	"sync"

	"github.com/atolldb/atoll/datanode/command/family"
)

// tablesMax is how many namespaces may have scans in progress, which limits their positions to 1.25 GiB in
// total. Beyond that, the namespace that has scanned least recently loses its cursors.
const tablesMax = 4096

// Tables is an LRU cache of the scan cursors of each namespace. The zero value is empty.
type Tables struct {
	mu     sync.Mutex
	tables map[uint64]*list.Element // By namespace ID. The elements hold a table.
	recent list.List                // The most recently used table is at the front.
}

type table struct {
	namespace uint64
	cursors   *family.Cursors
}

// ForNamespace returns a namespace's cursors. It creates the table if necessary, and evicts the least recently used table if the
// cache is full.
func (c *Tables) ForNamespace(namespace uint64) *family.Cursors {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.tables[namespace]; e != nil {
		c.recent.MoveToFront(e)
		return e.Value.(table).cursors
	}
	if c.tables == nil {
		c.tables = make(map[uint64]*list.Element)
	}
	if len(c.tables) >= tablesMax {
		last := c.recent.Back()
		delete(c.tables, c.recent.Remove(last).(table).namespace)
	}
	t := table{namespace, family.NewCursors()}
	c.tables[namespace] = c.recent.PushFront(t)
	return t.cursors
}
