package command

import (
	"container/list"
	"sync"

	"github.com/atolldb/atoll/datanode/command/family"
)

// cursorTablesMax is how many namespaces may have scans under way, which makes 1 GiB of positions at the most. If more of them scan, the
// namespace that has scanned least recently loses its cursors.
const cursorTablesMax = 4096

// cursorTables hold the cursors of all namespaces. A command gets those of its own.
type cursorTables struct {
	mu     sync.Mutex
	tables map[uint64]*list.Element // of cursorTable
	recent list.List                // the one used last in front
}

type cursorTable struct {
	namespace uint64
	cursors   *family.Cursors
}

// of returns the namespace's cursors and makes their table when needed, in the place of the one that was used least recently.
func (c *cursorTables) of(namespace uint64) *family.Cursors {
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
