package store

import (
	"bytes"
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/store/internal/cache/rangecache"
	"github.com/atolldb/atoll/datanode/store/internal/txn/writeindex"
	"github.com/atolldb/atoll/datanode/store/writebuffer"
	"github.com/cockroachdb/pebble/v2"
)

// precedes reports whether key a comes before key b in the direction of a scan.
func precedes(a, b []byte, reverse bool) bool {
	c := bytes.Compare(a, b)
	return c < 0 && !reverse || c > 0 && reverse
}

// cursor iterates over rows in key order.
type cursor interface {
	Row() *writebuffer.Row // Row returns the current row, valid until Next, or nil at the end.
	Next()
}

// snapshot is a merging iterator over a point-in-time view of the store. It merges several layers, in which newer rows
// shadow older ones: layer 0 is the transaction's write set, then come the write buffers from newest to oldest, and
// Pebble is last. A page of the range cache can take the place of the write buffers and Pebble.
type snapshot struct {
	own             writeCursor
	buffers         writeBuffers
	views           []writebuffer.View
	viewCursors     []writebuffer.Cursor // One cursor for each view.
	pebble          pebbleCursor
	cached          pageCursor
	cursors         []cursor           // One cursor for each layer.
	heads           []*writebuffer.Row // The current row of each cursor, or nil at its end.
	reverse         bool
	hasRangeDeletes bool   // Whether any view has a range deletion.
	layer           int    // The layer that has the current row.
	until           []byte // The next key in any other layer, or nil if they are all exhausted.
	spillCount      int    // How often the transaction had committed rows early when the snapshot was opened.
}

var snapshotPool = sync.Pool{New: func() any { return new(snapshot) }}

// openSnapshot opens a snapshot of the store's current state.
func (s *Store) openSnapshot() (*snapshot, error) {
	v := snapshotPool.Get().(*snapshot)
	for {
		l := s.buffers.pinAll()
		v.views = v.views[:0]
		for _, b := range *l {
			v.views = append(v.views, b.View())
		}
		it, err := s.db.NewIter(pebble.IterOptions{})
		if err != nil {
			l.unpin()
			return nil, err
		}
		// If the list of buffers has changed, Pebble may have rows that are newer than the views, so try again.
		if s.buffers.list.Load() == l {
			v.buffers = *l
			v.pebble.it = it
			break
		}
		l.unpin()
		if err := it.Close(); err != nil {
			return nil, err
		}
	}
	v.initCursors()
	return v, nil
}

// openPageSnapshot opens a snapshot whose only stored rows are those of a page.
func openPageSnapshot(prefix []byte, page *rangecache.Page) *snapshot {
	v := snapshotPool.Get().(*snapshot)
	v.views = v.views[:0]
	v.initCursors()
	v.cached.page = page
	v.cached.prefixLen = len(prefix)
	v.cached.row.Key = append(v.cached.row.Key[:0], prefix...)
	return v
}

// initCursors allocates one cursor for each view.
func (v *snapshot) initCursors() {
	v.viewCursors = slices.Grow(v.viewCursors[:0], len(v.views))[:len(v.views)]
}

func (v *snapshot) close() {
	if v.cached.page == nil {
		_ = v.pebble.it.Close() // Any error was already reported by the read that caused it.
	}
	v.cached.page = nil
	v.cached.row.Value = nil
	clear(v.views[:cap(v.views)]) // A retry in openSnapshot may have left views beyond the length.
	for i := range v.viewCursors {
		v.viewCursors[i].Clear()
	}
	clear(v.cursors)
	clear(v.heads)
	v.buffers.unpin()
	v.own = writeCursor{}
	v.buffers = nil
	v.pebble = pebbleCursor{}
	v.until = nil
	snapshotPool.Put(v)
}

// seek starts a scan of the stored rows in [lower, upper), and moves to the first row. It doesn't move v.own.
func (v *snapshot) seek(lower, upper []byte, reverse bool) {
	v.reverse = reverse
	v.hasRangeDeletes = slices.ContainsFunc(v.views, writebuffer.View.HasRangeDeletions)
	v.cursors = append(v.cursors[:0], &v.own)
	for i := range v.viewCursors {
		v.viewCursors[i].Start(v.views[i], writebuffer.Bounds{From: lower, To: upper, Reverse: reverse})
		v.cursors = append(v.cursors, &v.viewCursors[i])
	}
	if c := &v.cached; c.page != nil {
		c.i, c.end, c.step = pageSpan(c.page, lower, upper, reverse)
		v.cursors = append(v.cursors, c)
	} else {
		v.pebble.seek(lower, upper, reverse)
		v.cursors = append(v.cursors, &v.pebble)
	}
	v.heads = v.heads[:0]
	for _, c := range v.cursors {
		v.heads = append(v.heads, c.Row())
	}
	v.pickLayer()
}

// seekPast moves the stored layers to the end of a range that the scan of [lower, upper) has reached.
func (v *snapshot) seekPast(r writeindex.Range, lower, upper []byte) {
	switch {
	case v.reverse && bytes.Compare(r.From, lower) > 0:
		v.seek(lower, r.From, true)
	case !v.reverse && bytes.Compare(r.To, upper) < 0:
		v.seek(r.To, upper, false)
	default:
		clear(v.heads[1:])
		v.pickLayer()
	}
}

// row returns the current row, which may be a tombstone, or nil at the end.
func (v *snapshot) row() *writebuffer.Row { return v.heads[v.layer] }

// next moves to the next row. That row is usually in the same layer, so the layers are compared again only when the
// scan reaches v.until.
func (v *snapshot) next() {
	if r := v.advance(v.layer); r == nil || v.until != nil && !precedes(r.Key, v.until, v.reverse) {
		v.pickLayer()
	}
}

// advance moves one layer's cursor to its next row, and returns that row.
func (v *snapshot) advance(layer int) *writebuffer.Row {
	v.cursors[layer].Next()
	v.heads[layer] = v.cursors[layer].Row()
	return v.heads[layer]
}

// pickLayer selects the layer that has the next row, and skips the shadowed versions of that row in older layers.
func (v *snapshot) pickLayer() {
	v.layer = 0
	v.until = nil
	var r *writebuffer.Row
	for i, at := range v.heads {
		if r != nil && at != nil && bytes.Equal(at.Key, r.Key) {
			at = v.advance(i)
		}
		switch {
		case at == nil:
		case r == nil:
			r = at
			v.layer = i
		case precedes(at.Key, r.Key, v.reverse):
			v.until = r.Key
			r = at
			v.layer = i
		case v.until == nil || precedes(at.Key, v.until, v.reverse):
			v.until = at.Key
		}
	}
}

// rangeDeleted reports whether a range deletion in a write buffer that is newer than the given layer covers key.
func (v *snapshot) rangeDeleted(key []byte, layer int) bool {
	for i := range v.views[:max(0, min(layer-1, len(v.views)))] {
		if v.views[i].RangeDeleted(key) {
			return true
		}
	}
	return false
}

// pebbleCursor adapts a Pebble iterator to the cursor interface.
type pebbleCursor struct {
	it           iterator
	reverse      bool
	ok           bool
	err          error // The error that ended the scan early, or nil.
	row          writebuffer.Row
	skipped      int    // The approximate number of tombstones that Pebble skipped to reach the first row.
	countSkipped bool   // If set, skipped also counts the tombstones before each later row.
	steps        int    // The last result of stepCount.
	moves        int    // The calls of Next since the seek.
	counted      uint64 // The part of fileBytes(it) that was reported.
}

func (c *pebbleCursor) seek(lower, upper []byte, reverse bool) {
	before := c.stepCount()
	c.it.SetBounds(lower, upper)
	c.reverse = reverse
	if reverse {
		c.ok = c.it.Last()
	} else {
		c.ok = c.it.First()
	}
	c.steps = c.stepCount()
	c.skipped = c.steps - before
	c.moves = 0
	c.loadCurrentRow()
}

func (c *pebbleCursor) loadCurrentRow() {
	if !c.ok {
		c.err = c.it.Error()
		return
	}
	v, err := c.it.ValueAndErr()
	if err != nil {
		c.ok = false
		c.err = err
		return
	}
	// Assigning a struct literal would cost an extra copy for each row.
	c.row.Key = c.it.Key()
	c.row.Value = v
	c.row.Here = true
}

func (c *pebbleCursor) Row() *writebuffer.Row {
	if !c.ok {
		return nil
	}
	return &c.row
}

func (c *pebbleCursor) Next() {
	c.moves++
	if c.reverse {
		c.ok = c.it.Prev()
	} else {
		c.ok = c.it.Next()
	}
	if c.countSkipped {
		n := c.stepCount()
		c.skipped += max(0, n-c.steps-1)
		c.steps = n
	}
	c.loadCurrentRow()
}

// skippedSinceSeek returns the approximate number of tombstones after the first row, unless countSkipped has counted them.
func (c *pebbleCursor) skippedSinceSeek() int { return max(0, c.stepCount()-c.steps-c.moves) }

// stepCount returns the number of internal keys, including tombstones, that Pebble has stepped over.
func (c *pebbleCursor) stepCount() int {
	s := c.it.Stats()
	return s.ForwardStepCount[pebble.InternalIterCall] + s.ReverseStepCount[pebble.InternalIterCall]
}
