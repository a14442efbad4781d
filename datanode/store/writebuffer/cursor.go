package writebuffer

import "github.com/atolldb/atoll/datanode/store/prefetch"

// Row is a row that a scan returns. Here is false if the row is a tombstone.
type Row struct {
	Key, Value []byte
	Here       bool
}

// Bounds limits a scan to the keys in [From, To). A nil bound is unlimited.
type Bounds struct {
	From, To []byte
	Reverse  bool
}

// View is a point-in-time snapshot of a buffer. It doesn't see rows that are added later.
type View struct {
	b       *Buffer
	entries uint32
	chunks  [][]byte
	removed spans
}

// View returns a snapshot of the buffer's current contents. It is valid while the caller holds a reference to the
// buffer.
func (b *Buffer) View() View {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.newestViewed, b.rangesShared = b.entries, true
	return View{b, b.entries, b.chunks, b.removed}
}

// HasRangeDeletions reports whether the view contains any range deletion.
func (v View) HasRangeDeletions() bool { return len(v.removed) > 0 }

// RangeDeleted reports whether one of the view's range deletions covers key, which hides the key's row in older buffers and
// in Pebble.
func (v View) RangeDeleted(key []byte) bool { return v.removed.has(key) }

// Get is like Buffer.Get, as of the view.
func (v View) Get(hash uint32, key []byte) (value []byte, exists, known bool) {
	v.b.mu.RLock()
	defer v.b.mu.RUnlock()
	var r *row
	if _, i := v.b.find(hash, key); i >= 0 {
		r = v.visibleVersion(&v.b.rows[i])
	}
	if r == nil {
		return nil, false, v.removed.has(key)
	}
	if r.older&droppedBit == 0 {
		_, value, exists = read(v.chunks, r.at)
	}
	return value, exists, true
}

// visibleVersion returns the version of r that the view sees, or nil. The buffer's lock must be held.
func (v *View) visibleVersion(r *row) *row {
	for r.entry > v.entries {
		older := r.older & olderMask
		if older == 0 {
			return nil
		}
		r = &v.b.old[older-1]
	}
	return r
}

// Cursor iterates over the rows of a View in key order. Call Start to start a scan. A Cursor can be reused for further
// scans.
type Cursor struct {
	v      View
	bounds Bounds
	behind []byte          // Holds the key at which a forward scan resumes.
	addrs  [stepMax]uint64 // The record addresses of the current batch of rows, possibly marked with droppedAddr.
	n      int             // The number of valid elements of addrs.
	next   int             // The index of the current row in addrs.
	step   int
	more   bool // More rows may follow the current batch.
	row    Row
}

// A cursor fetches rows in batches that grow from stepMin to stepMax rows. The first batch is small because most scans
// need only a few rows.
const (
	stepMin = 8
	stepMax = 256
)

// droppedAddr is set in the address of a row that has droppedBit.
const droppedAddr = 1 << 63

// Start starts a scan of v, and moves to the first row within the bounds.
func (c *Cursor) Start(v View, bounds Bounds) {
	c.v, c.bounds, c.step = v, bounds, stepMin
	c.fill()
	c.loadCurrentRow()
}

// Clear drops the cursor's references to the view and its rows, so that they can be garbage collected.
func (c *Cursor) Clear() { c.v, c.bounds, c.row = View{}, Bounds{}, Row{} }

// Row returns the current row, which is valid until Next, or nil at the end of the scan.
func (c *Cursor) Row() *Row {
	if c.next == c.n {
		return nil
	}
	return &c.row
}

// Next goes to the next row.
func (c *Cursor) Next() {
	if c.next++; c.next == c.n && c.more {
		if c.bounds.Reverse {
			c.bounds.To = c.row.Key
		} else {
			c.behind = append(append(c.behind[:0], c.row.Key...), 0) // The smallest key after the current one.
			c.bounds.From = c.behind
		}
		c.fill()
	}
	c.loadCurrentRow()
}

func (c *Cursor) loadCurrentRow() {
	if c.next == c.n {
		return
	}
	at := c.addrs[c.next]
	c.row.Key, c.row.Value, c.row.Here = read(c.v.chunks, at&^droppedAddr)
	if at&droppedAddr != 0 {
		c.row.Value, c.row.Here = nil, false
	}
}

// fill fetches the next batch of rows into c.addrs.
func (c *Cursor) fill() {
	b := c.v.b
	b.mu.Lock()
	defer b.mu.Unlock()
	c.n, c.next = 0, 0
	if c.step == stepMax {
		c.walk(c.prefetchRow)
		c.n = 0
	}
	c.walk(c.addVisibleVersion)
	for _, at := range c.addrs[:c.n] {
		record := c.v.chunks[at&^droppedAddr>>32][uint32(at):]
		prefetch.Slice(record[:min(len(record), prefetchRecordBytes/2)])
	}
	c.more = c.n == c.step
	c.step = min(4*c.step, stepMax)
}

// walk calls visit for the remaining rows, until it returns false. The buffer's lock must be held.
func (c *Cursor) walk(visit func(number uint32) bool) {
	if c.bounds.Reverse {
		c.v.b.sorted.descend(c.bounds.To, c.bounds.From, visit)
	} else {
		c.v.b.sorted.ascend(c.bounds.From, c.bounds.To, visit)
	}
}

// prefetchRow counts a row of the next batch in c.n, and returns false for the last one. The rows of a large set or hash are stored
// in the order of their arrival, so each would otherwise miss the CPU caches in turn.
func (c *Cursor) prefetchRow(number uint32) bool {
	prefetch.Line(&c.v.b.rows[number])
	c.n++
	return c.n < c.step
}

// addVisibleVersion appends to the batch the version of a row that the view sees, if there is one. It returns false if the batch is
// full.
func (c *Cursor) addVisibleVersion(number uint32) bool {
	if c.n == c.step {
		return false
	}
	r := c.v.visibleVersion(&c.v.b.rows[number])
	if r == nil {
		return true
	}
	c.addrs[c.n] = r.at
	if r.older&droppedBit != 0 {
		c.addrs[c.n] |= droppedAddr
	}
	c.n++
	return true
}

// All iterates over the whole buffer, for a flush. It first passes every range deletion to the callback removed. It
// then passes every row to the callback set, in key order, except for deleted rows that need no tombstone. No rows
// may be added to the buffer any more. The lock is held for only a few hundred rows at a time, so readers aren't
// blocked for long.
func (b *Buffer) All(removed func(from, to []byte) error, set func(Row) error) error {
	for _, s := range b.removed {
		if err := removed(s.from, s.to); err != nil {
			return err
		}
	}
	addrs, scratch := make([]uint64, 0, leafRows), make([]sortKey, leafRows)
	for _, l := range b.sorted.leaves {
		addrs = b.appendRecordAddrs(addrs[:0], l, scratch)
		for _, at := range addrs { // Prefetch the records, which are scattered over the buffer.
			r := b.chunks[at>>32][uint32(at):]
			prefetch.Slice(r[:min(len(r), prefetchRecordBytes)])
		}
		for _, at := range addrs {
			var r Row
			r.Key, r.Value, r.Here = read(b.chunks, at)
			if err := set(r); err != nil {
				return err
			}
		}
	}
	return nil
}

// prefetchRecordBytes is how much of each record All prefetches.
const prefetchRecordBytes = 128

// appendRecordAddrs appends the record addresses of a leaf's rows in key order. It leaves out dropped rows before it sorts, because
// they can be the majority. It sorts a copy, which is marked tight so that sort changes nothing else and the read lock is enough.
func (b *Buffer) appendRecordAddrs(addrs []uint64, l *leaf, scratch []sortKey) []uint64 {
	b.mu.RLock()
	defer b.mu.RUnlock()
	live := leaf{rows: scratch[:0], tight: true}
	for i, p := range l.rows {
		if b.rows[p.row].older&droppedBit != 0 {
			continue
		}
		if live.rows = append(live.rows, p); i < l.sorted {
			live.sorted++
		}
	}
	b.sorted.sort(&live)
	for _, p := range live.rows {
		addrs = append(addrs, b.rows[p.row].at)
	}
	return addrs
}
