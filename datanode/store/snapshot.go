package store

import (
	"bytes"
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/store/writebuffer"
	"github.com/cockroachdb/pebble/v2"
)

// precedes says that a walk meets a before b.
func precedes(a, b []byte, reverse bool) bool {
	c := bytes.Compare(a, b)
	return c < 0 && !reverse || c > 0 && reverse
}

// cursor walks over rows in order.
type cursor interface {
	Row() *writebuffer.Row // valid until Next; nil at the end
	Next()
}

// snapshot is the rows of all layers as they were at one moment.
type snapshot struct {
	buffers         writeBuffers
	views           []writebuffer.View
	viewCursors     []writebuffer.Cursor // of each
	pebble          pebbleCursor
	cursors         []cursor           // newest first; the last one is Pebble's
	heads           []*writebuffer.Row // where they are; nil at the end
	reverse         bool
	hasRangeDeletes bool   // one of the views has removed a range
	layer           int    // the one that the last row came from
	until           []byte // where another layer's rows begin; nil: they have none
	spillCount      int    // the transaction's when it was opened
}

var snapshotPool = sync.Pool{New: func() any { return new(snapshot) }}

// openSnapshot looks at the store as it is now.
func (s *Store) openSnapshot() (*snapshot, error) {
	v := snapshotPool.Get().(*snapshot)
	for {
		l := s.buffers.pinAll()
		v.views = v.views[:0]
		for _, b := range *l {
			v.views = append(v.views, b.View())
		}
		it, err := s.db.NewIter(nil)
		if err != nil {
			l.unpin()
			return nil, err
		}
		if s.buffers.list.Load() == l { // else Pebble may show what came after the views
			v.buffers, v.pebble.it = *l, it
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

// initCursors gives each view a walk.
func (v *snapshot) initCursors() {
	v.viewCursors = slices.Grow(v.viewCursors[:0], len(v.views))[:len(v.views)]
}

func (v *snapshot) close() {
	_ = v.pebble.it.Close()       // a read error has surfaced at the read
	clear(v.views[:cap(v.views)]) // a second look may have had fewer
	for i := range v.viewCursors {
		v.viewCursors[i].Forget()
	}
	clear(v.cursors)
	clear(v.heads)
	v.buffers.unpin()
	v.buffers, v.pebble, v.until = nil, pebbleCursor{}, nil
	snapshotPool.Put(v)
}

// seek goes to the first of the rows in [lower, upper), and of own above them.
func (v *snapshot) seek(own cursor, lower, upper []byte, reverse bool) {
	v.reverse, v.hasRangeDeletes = reverse, slices.ContainsFunc(v.views, writebuffer.View.Removes)
	v.cursors = append(v.cursors[:0], own)
	for i := range v.viewCursors {
		v.viewCursors[i].Walk(v.views[i], writebuffer.Bounds{From: lower, To: upper, Reverse: reverse})
		v.cursors = append(v.cursors, &v.viewCursors[i])
	}
	v.pebble.seek(lower, upper, reverse)
	v.cursors = append(v.cursors, &v.pebble)
	v.heads = v.heads[:0]
	for _, c := range v.cursors {
		v.heads = append(v.heads, c.Row())
	}
	v.pickLayer()
}

// row returns the row that the sight is on, deleted ones too; nil is the end.
func (v *snapshot) row() *writebuffer.Row { return v.heads[v.layer] }

// next goes to the next row. Most come from the layer of the one before.
func (v *snapshot) next() {
	if r := v.advance(v.layer); r == nil || v.until != nil && !precedes(r.Key, v.until, v.reverse) {
		v.pickLayer()
	}
}

// advance moves a layer's cursor on.
func (v *snapshot) advance(layer int) *writebuffer.Row {
	v.cursors[layer].Next()
	v.heads[layer] = v.cursors[layer].Row()
	return v.heads[layer]
}

// pickLayer looks for the layer that has the next row, and passes older versions of it.
func (v *snapshot) pickLayer() {
	v.layer, v.until = 0, nil
	var r *writebuffer.Row
	for i, at := range v.heads {
		if r != nil && at != nil && bytes.Equal(at.Key, r.Key) {
			at = v.advance(i)
		}
		switch {
		case at == nil:
		case r == nil:
			r, v.layer = at, i
		case precedes(at.Key, r.Key, v.reverse):
			r, v.layer, v.until = at, i, r.Key
		case v.until == nil || precedes(at.Key, v.until, v.reverse):
			v.until = at.Key
		}
	}
}

// rangeDeleted says that a range of a layer above has removed the row.
func (v *snapshot) rangeDeleted(key []byte, layer int) bool {
	for i := range v.views[:max(0, min(layer-1, len(v.views)))] {
		if v.views[i].Removed(key) {
			return true
		}
	}
	return false
}

// writeCursor walks over what a run has written. Most walks want the first row alone, so the others are put in order behind it.
type writeCursor struct {
	all, rows    []txRow // all of them, and those that are still to come
	highWater    int     // in all since it was cleared
	lower, upper []byte  // what it shows of them
	reverse      bool
	sorted       bool
	row          writebuffer.Row
}

// setBounds has the cursor show the rows in [lower, upper), which lie behind those that it has shown.
func (c *writeCursor) setBounds(lower, upper []byte) {
	c.lower, c.upper = lower, upper
	shown := func(key []byte) bool {
		return c.reverse && bytes.Compare(key, upper) >= 0 || !c.reverse && bytes.Compare(key, lower) < 0
	}
	if c.sorted {
		for len(c.rows) > 0 && shown(c.rows[0].key) {
			c.rows = c.rows[1:]
		}
		return
	}
	rest := c.rows[:0]
	for i := range c.rows {
		if p := c.rows[i]; !shown(p.key) {
			rest = c.add(rest, &p)
		}
	}
	c.rows = rest
}

// add appends a row that isn't in order yet, but for the first one.
func (c *writeCursor) add(rows []txRow, p *txRow) []txRow {
	rows = append(rows, *p)
	if first := &rows[0]; precedes(p.key, first.key, c.reverse) {
		*first, rows[len(rows)-1] = *p, *first
	}
	return rows
}

func (c *writeCursor) Row() *writebuffer.Row {
	if len(c.rows) == 0 {
		return nil
	}
	p := &c.rows[0]
	if c.reverse && bytes.Compare(p.key, c.lower) < 0 || !c.reverse && bytes.Compare(p.key, c.upper) >= 0 {
		return nil
	}
	c.row = writebuffer.Row{Key: p.key, Value: p.value, Here: p.exists}
	return &c.row
}

func (c *writeCursor) Next() {
	c.rows = c.rows[1:]
	if !c.sorted {
		c.sorted = true
		slices.SortFunc(c.rows, func(a, b txRow) int {
			if c.reverse {
				a, b = b, a
			}
			return bytes.Compare(a.key, b.key)
		})
	}
}

// pebbleCursor is a cursor of Pebble's rows.
type pebbleCursor struct {
	it           *pebble.Iterator
	reverse      bool
	ok           bool
	err          error // why it has ended, if not with its last row
	row          writebuffer.Row
	skipped      int  // removed rows that Pebble has passed over to get to the first one, about
	countSkipped bool // to get to each
	steps        int  // of Pebble until now, if it counts
}

func (c *pebbleCursor) seek(lower, upper []byte, reverse bool) {
	c.it.ResetStats()
	c.it.SetBounds(lower, upper)
	if c.reverse = reverse; reverse {
		c.ok = c.it.Last()
	} else {
		c.ok = c.it.First()
	}
	c.steps = c.stepCount()
	c.skipped = c.steps
	c.read()
}

func (c *pebbleCursor) read() {
	if !c.ok {
		c.err = c.it.Error()
		return
	}
	v, err := c.it.ValueAndErr()
	if err != nil {
		c.ok, c.err = false, err
		return
	}
	c.row.Key, c.row.Value, c.row.Here = c.it.Key(), v, true // a literal would be built and then copied, for each row
}

func (c *pebbleCursor) Row() *writebuffer.Row {
	if !c.ok {
		return nil
	}
	return &c.row
}

func (c *pebbleCursor) Next() {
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
	c.read()
}

// stepCount is how many rows and removals Pebble has looked at in this walk.
func (c *pebbleCursor) stepCount() int {
	s := c.it.Stats()
	return s.ForwardStepCount[pebble.InternalIterCall] + s.ReverseStepCount[pebble.InternalIterCall]
}
