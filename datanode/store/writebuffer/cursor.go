package writebuffer

import "github.com/atolldb/atoll/datanode/store/prefetch"

// Row is one row of a walk; it isn't here if it was deleted.
type Row struct {
	Key, Value []byte
	Here       bool
}

// Bounds limit a walk: From inclusive, To exclusive, nil is open.
type Bounds struct {
	From, To []byte
	Reverse  bool
}

// View shows a buffer as it was when View was called, while others add to it.
type View struct {
	b       *Buffer
	entries uint32
	chunks  [][]byte
	removed spans
}

// View returns what the buffer shows now. It is good for as long as the buffer is held.
func (b *Buffer) View() View {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.newestViewed, b.rangesShared = b.entries, true
	return View{b, b.entries, b.chunks, b.removed}
}

// Removes says that some range was removed.
func (v View) Removes() bool { return len(v.removed) > 0 }

// Removed says that a row which lies below was removed as one of a range.
func (v View) Removed(key []byte) bool { return v.removed.has(key) }

// Cursor walks over the rows of a view, in order. Walk begins a walk, and the next one.
type Cursor struct {
	v      View
	bounds Bounds
	behind []byte          // a key that bounds has
	addrs  [stepMax]uint64 // of the records of some rows, with rangeDeletedAddr
	n      int             // of them
	next   int             // the one that the cursor is on
	step   int
	more   bool // rows may follow those in places
	row    Row
}

// A cursor looks for so many rows at once: few at first, since most walks want no more, and then more and more.
const (
	stepMin = 8
	stepMax = 256
)

// rangeDeletedAddr marks the place of a row that was removed as one of a range.
const rangeDeletedAddr = 1 << 63

// Walk goes to the first row of a view in bounds.
func (c *Cursor) Walk(v View, bounds Bounds) {
	c.v, c.bounds, c.step = v, bounds, stepMin
	c.fill()
	c.read()
}

// Forget lets go of what the cursor has walked over.
func (c *Cursor) Forget() { c.v, c.bounds, c.row = View{}, Bounds{}, Row{} }

// Row returns the row that the cursor is on, good until Next; nil behind the last.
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
			c.behind = append(append(c.behind[:0], c.row.Key...), 0) // the next possible key
			c.bounds.From = c.behind
		}
		c.fill()
	}
	c.read()
}

func (c *Cursor) read() {
	if c.next == c.n {
		return
	}
	at := c.addrs[c.next]
	c.row.Key, c.row.Value, c.row.Here = read(c.v.chunks, at&^rangeDeletedAddr)
	if at&rangeDeletedAddr != 0 {
		c.row.Value, c.row.Here = nil, false
	}
}

// fill looks for the next rows.
func (c *Cursor) fill() {
	b := c.v.b
	b.mu.Lock()
	defer b.mu.Unlock()
	c.n, c.next = 0, 0
	if c.bounds.Reverse {
		b.sorted.descend(c.bounds.To, c.bounds.From, c.add)
	} else {
		b.sorted.ascend(c.bounds.From, c.bounds.To, c.add)
	}
	for _, at := range c.addrs[:c.n] {
		prefetch.Line(&c.v.chunks[at&^rangeDeletedAddr>>32][uint32(at)])
	}
	c.more = c.n == c.step
	c.step = min(16*c.step, stepMax)
}

// add takes a row as the view shows it, if it does; false: no more.
func (c *Cursor) add(number uint32) bool {
	if c.n == c.step {
		return false
	}
	b := c.v.b
	r := &b.rows[number]
	for r.entry > c.v.entries {
		older := r.older &^ rangeDeletedBit
		if older == 0 {
			return true
		}
		r = &b.old[older-1]
	}
	c.addrs[c.n] = r.at
	if r.older&rangeDeletedBit != 0 {
		c.addrs[c.n] |= rangeDeletedAddr
	}
	c.n++
	return true
}

// All calls removed with every range that was removed, then set with every row in order, but for those that went with a range.
// Nothing is added any more. Readers wait for one leaf at a time.
func (b *Buffer) All(removed func(from, to []byte) error, set func(Row) error) error {
	for _, s := range b.removed {
		if err := removed(s.from, s.to); err != nil {
			return err
		}
	}
	places := make([]uint64, 0, leafRows)
	for _, l := range b.sorted.leaves {
		places = b.recordAddrs(l, places[:0])
		for _, at := range places { // which lie all over the buffer
			r := b.chunks[at>>32][uint32(at):]
			prefetch.Slice(r[:min(len(r), prefetchRecordBytes)])
		}
		for _, at := range places {
			var r Row
			r.Key, r.Value, r.Here = read(b.chunks, at)
			if err := set(r); err != nil {
				return err
			}
		}
	}
	return nil
}

// prefetchRecordBytes is how much of a record is asked for before it is read, in bytes.
const prefetchRecordBytes = 128

// recordAddrs appends where the records of a leaf are, in order, except those that went with a range.
func (b *Buffer) recordAddrs(l *leaf, places []uint64) []uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sorted.sort(l)
	for _, p := range l.rows {
		if v := &b.rows[p.row]; v.older&rangeDeletedBit == 0 {
			places = append(places, v.at)
		}
	}
	return places
}
