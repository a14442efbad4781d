package family

import (
	"bytes"
	"container/list"
	"math/rand/v2"
	"sync"
)

// A cursor of SCAN is a number that refers to a stored position, the key after which the scan continues. Each namespace
// has its own table of cursors, so a tenant can neither use nor evict another tenant's. A cursor is below 2^53, because
// some clients parse it as a double. It has a random part, so that a cursor from before a restart is rejected instead
// of continuing a different scan.
const (
	cursorsFreshMax     = 1024 // Cursors that no client has sent yet.
	cursorFreshBytesMax = 256 << 10
	cursorsUsedMax      = 256 // Used cursors, which are retained in case a client repeats a call.
	cursorUsedBytesMax  = 64 << 10
	cursorNameMax       = 16 << 10 // Longest stored position. A scan doesn't stop at a longer name.
	cursorSeqBits       = 32
	cursorSaltMax       = 1<<(53-cursorSeqBits) - 1
)

// Cursors is the table of one namespace's SCAN cursors. Fresh and used cursors have separate bounds. So abandoned scans
// don't evict a cursor that a client may send again, and the steps of fast scans don't evict the cursor of a slow one.
type Cursors struct {
	salt uint64

	mu          sync.Mutex
	seq         uint32
	open        map[uint64]*list.Element
	fresh, used cursorQueue
}

// cursorQueue is a list of *cursor, oldest first, with the total size of their positions.
type cursorQueue struct {
	list.List
	countMax, bytesMax int
	bytes              int
}

type cursor struct {
	number uint64
	queue  *cursorQueue
	db     int
	at     ScanPosition
}

// ScanPosition says where a scan continues.
type ScanPosition struct {
	Slot  int    // The first slot of the shard.
	After []byte // The last key that the scan has examined in that shard, or nil.
}

// InlineCursor returns a cursor that contains the key after which a scan continues, or "0" for nil. Nodes use such cursors
// among themselves.
func InlineCursor(after []byte) []byte {
	if after == nil {
		return []byte("0")
	}
	return append([]byte("k"), after...)
}

// ParseInlineCursor is the inverse of InlineCursor.
func ParseInlineCursor(cursor []byte) (after []byte) {
	if after, ok := bytes.CutPrefix(cursor, []byte("k")); ok {
		return after
	}
	return nil
}

// NewCursors returns an empty table.
func NewCursors() *Cursors {
	return &Cursors{
		salt:  rand.Uint64N(cursorSaltMax) + 1,
		open:  make(map[uint64]*list.Element),
		fresh: cursorQueue{countMax: cursorsFreshMax, bytesMax: cursorFreshBytesMax},
		used:  cursorQueue{countMax: cursorsUsedMax, bytesMax: cursorUsedBytesMax},
	}
}

// Add returns a new cursor for a position, which it retains.
func (t *Cursors) Add(db int, at ScanPosition) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.seq++
	number := t.salt<<cursorSeqBits | uint64(t.seq)
	if e := t.open[number]; e != nil { // The sequence has wrapped around.
		t.remove(e)
	}
	t.push(&t.fresh, &cursor{number: number, db: db, at: at})
	return number
}

// Resolve returns the position of a client's cursor. The error is the reply for an invalid cursor.
func (t *Cursors) Resolve(cursor []byte, db int) (at ScanPosition, err error) {
	at, ok := t.peek(cursor, db)
	if !ok {
		return at, errCursor
	}
	t.markUsed(cursor)
	return at, nil
}

// peek returns a cursor's position. It fails if the cursor is unknown, or belongs to another database.
func (t *Cursors) peek(text []byte, db int) (at ScanPosition, ok bool) {
	number, ok := parseCursor(text)
	if !ok || number == 0 {
		return at, ok
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.open[uint64(number)]
	if e == nil || e.Value.(*cursor).db != db {
		return at, false
	}
	return e.Value.(*cursor).at, true
}

// markUsed moves a cursor to the queue of used ones.
func (t *Cursors) markUsed(text []byte) {
	number, _ := parseCursor(text)
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.open[uint64(number)]; e != nil {
		t.push(&t.used, t.remove(e))
	}
}

// push appends c to q, and evicts older cursors until q is within its bounds.
func (t *Cursors) push(q *cursorQueue, c *cursor) {
	c.queue, t.open[c.number] = q, q.PushBack(c)
	q.bytes += len(c.at.After)
	for q.Len() > q.countMax || q.bytes > q.bytesMax && q.Len() > 1 {
		t.remove(q.Front())
	}
}

func (t *Cursors) remove(e *list.Element) *cursor {
	c := e.Value.(*cursor)
	c.queue.Remove(e)
	c.queue.bytes -= len(c.at.After)
	delete(t.open, c.number)
	return c
}
