package command

import (
	"container/list"
	"sync"

	"github.com/atolldb/atoll/datanode/command/family"
)

// cursorTablesMax is how many namespaces may have scans in progress, which limits their positions to 1.25 GiB in
// total. Beyond that, the namespace that has scanned least recently loses its cursors.
const cursorTablesMax = 4096

// cursorTables is an LRU cache of the scan cursors of each namespace. The zero value is empty.
type cursorTables struct {
	mu     sync.Mutex
	tables map[uint64]*list.Element // By namespace ID. The elements hold a cursorTable.
	recent list.List                // The most recently used table is at the front.
}

type cursorTable struct {
	namespace uint64
	cursors   *family.Cursors
}

// forNamespace returns a namespace's cursors. It creates the table if necessary, and evicts the least recently used table if the
// cache is full.
func (c *cursorTables) forNamespace(namespace uint64) *family.Cursors {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.tables[namespace]; e != nil {
		c.recent.MoveToFront(e)
		return e.Value.(cursorTable).cursors
	}
	if c.tables == nil {
		c.tables = make(map[uint64]*list.Element)
	}
	if len(c.tables) >= cursorTablesMax {
		last := c.recent.Back()
		delete(c.tables, c.recent.Remove(last).(cursorTable).namespace)
	}
	t := cursorTable{namespace, family.NewCursors()}
	c.tables[namespace] = c.recent.PushFront(t)
	return t.cursors
}
