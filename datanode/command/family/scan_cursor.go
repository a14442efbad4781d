package family

import (
	"cmp"
	"container/list"
	"math/rand/v2"
	"sync"
)

// A cursor is a number that refers to a stored position, the name after which the scan continues. Each namespace has
// its own table of cursors, so a tenant can neither use nor evict another tenant's. A cursor is below 2^53, because
// some clients parse it as a double. It has a random part, so that a cursor from before a restart is rejected instead
// of continuing a different scan.
const (
	cursorsMax     = 1024      // Cursors per namespace.
	cursorBytesMax = 256 << 10 // Total size of a namespace's stored positions.
	cursorNameMax  = 16 << 10  // Longest stored position. A scan doesn't stop at a longer name.
	cursorsUsedMax = 256       // Used cursors that are retained in case a client repeats a call.
	cursorSeqBits  = 32
	cursorSaltMax  = 1<<(53-cursorSeqBits) - 1
)

// scanKind identifies the command that a cursor belongs to. Other scan commands reject the cursor.
type scanKind uint8

const (
	scanKeys scanKind = iota
	scanHash
	scanZSet
	scanSet
)

// position is the point at which a scan continues.
type position struct {
	kind scanKind
	db   int
	key  uint64 // Hash of the collection's key, which may be long. A collision only affects the same tenant.
	last []byte // The last key, field or member that the scan examined.
}

// Cursors is the table of one namespace's scan cursors. When it is full, cursors that have already been used are
// evicted before fresh ones.
type Cursors struct {
	salt uint64

	mu          sync.Mutex
	seq         uint32
	open        map[uint64]*list.Element
	fresh, used list.List // The elements are *cursor, oldest first.
	bytes       int
}

// NewCursors returns an empty table.
func NewCursors() *Cursors {
	return &Cursors{salt: rand.Uint64N(cursorSaltMax) + 1, open: make(map[uint64]*list.Element)}
}

type cursor struct {
	number uint64
	used   bool
	position
}

// add stores a position and returns its cursor.
func (t *Cursors) add(p position) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.seq++
	number := t.salt<<cursorSeqBits | uint64(t.seq)
	t.drop(t.open[number]) // The number may still be in use if the sequence has wrapped around.
	t.open[number] = t.fresh.PushBack(&cursor{number: number, position: p})
	t.bytes += len(p.last)
	for len(t.open) > cursorsMax || t.bytes > cursorBytesMax && len(t.open) > 1 {
		t.drop(cmp.Or(t.used.Front(), t.fresh.Front()))
	}
	return number
}

// find returns a cursor's position. It fails if the cursor is unknown, or belongs to another command, database or key.
func (t *Cursors) find(number uint64, kind scanKind, db int, key uint64) (position, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.open[number]
	if e == nil {
		return position{}, false
	}
	c := e.Value.(*cursor)
	if c.kind != kind || c.db != db || c.key != key {
		return position{}, false
	}
	if !c.used {
		t.fresh.Remove(e)
		c.used = true
		t.open[number] = t.used.PushBack(c)
		if t.used.Len() > cursorsUsedMax {
			t.drop(t.used.Front())
		}
	}
	return c.position, true
}

func (t *Cursors) drop(e *list.Element) {
	if e == nil {
		return
	}
	c := e.Value.(*cursor)
	if c.used {
		t.used.Remove(e)
	} else {
		t.fresh.Remove(e)
	}
	delete(t.open, c.number)
	t.bytes -= len(c.last)
}
