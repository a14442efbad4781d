package store

import (
	"bytes"

	"github.com/atolldb/atoll/datanode/store/internal/txn/writeindex"
	"github.com/atolldb/atoll/datanode/store/writebuffer"
)

// A scan must see the transaction's own writes, and a MULTI or a script may alternate between writes and scans thousands
// of times. If each scan searched the whole write set, or stepped over every row that the transaction has deleted, the
// transaction would take quadratic time. Two structures prevent that:
//
//   - An ordered index of the write set. A scan first adds the rows that have changed since the last scan, so a
//     transaction without scans doesn't pay for the index.
//   - A list of hidden ranges, in which no stored row is visible any more. A range deletion adds one, and so does a scan
//     that has stepped over many rows that the transaction has deleted. Later scans seek past these ranges in the store.
//     A row that is written there afterwards is found in the index, so a hidden range never has to be split.
//
// What must hold: every change to a row of a rowSet is announced with rowSet.markChanged, and both structures are dropped
// when rows leave the set.

// writeOrder holds the ordered index and the hidden ranges of a rowSet.
type writeOrder struct {
	index   writeindex.Index
	hidden  writeindex.Ranges
	visited int     // The rows before this position are in the index, unless they are unchanged or listed in stale.
	stale   []int32 // The rows that have changed since they were visited.
}

func (o *writeOrder) reset() {
	o.index.Clear()
	o.hidden = nil
	o.visited = 0
	o.stale = nil
}

// markChanged must be called when a row's value, or whether it exists or is dirty, changes.
func (s *rowSet) markChanged(p *txRow) {
	if p.indexed {
		p.indexed = false
		s.order.stale = append(s.order.stale, s.indexOf(p))
	}
}

// orderedWrites brings the ordered index of s up to date, and returns a view that is valid until the next call.
func (tx *Tx) orderedWrites(s *rowSet) writeindex.View {
	o := &s.order
	for _, i := range o.stale {
		o.index.Set(tx.indexRow(s, &s.rows[i]))
	}
	o.stale = o.stale[:0]
	for ; o.visited < len(s.rows); o.visited++ {
		if r := tx.indexRow(s, &s.rows[o.visited]); r.State != writeindex.Unchanged {
			o.index.Set(r)
			tx.chargeMemory(0)
		}
	}
	return o.index.View()
}

// indexRow marks p as indexed, and returns its entry for the index.
func (tx *Tx) indexRow(s *rowSet, p *txRow) writeindex.Row {
	p.indexed = true
	tx.reader.writesScanned++
	r := writeindex.Row{Key: p.key, Value: p.value}
	switch {
	case p.dirty && p.exists:
		r.State = writeindex.Written
	case p.dirty:
		r.State = writeindex.Deleted
	case p.exists && s == &tx.others: // See toggleRankedRow and GetPiece. The stored row may be in a hidden range by now.
		r.State = writeindex.Restored
	}
	return r
}

// eachWriteSetRow calls f for the rows of s in [from, to) that have one of the given states. f may change the row.
func (tx *Tx) eachWriteSetRow(s *rowSet, from, to []byte, states writeindex.State, f func(*txRow)) {
	tx.orderedWrites(s).Each(from, to, states, func(r *writeindex.Row) {
		tx.reader.writesScanned++
		f(s.findKey(r.Key))
	})
}

// ownWrites is a transaction's write set as it was when a scan began. The zero value has no rows.
type ownWrites struct {
	order      *writeOrder
	view       writeindex.View
	spillCount int
}

// openWriteCursor returns the current rows of s for a scan, which must call close at its end.
func (tx *Tx) openWriteCursor(s *rowSet) ownWrites {
	tx.orderedWrites(s)
	if s.order.index.Len() == 0 && len(s.order.hidden) == 0 {
		return ownWrites{}
	}
	return ownWrites{&s.order, s.order.index.Pin(), tx.spill.count}
}

func (w ownWrites) close() {
	if w.order != nil {
		w.order.index.Unpin()
	}
}

// writeCursor iterates over the live rows of a write set, and finds its deletions. The zero value is at its end.
type writeCursor struct {
	view     writeindex.View
	reverse  bool
	end      []byte // The bound at which the cursor stops.
	row      writebuffer.Row
	deletion *writeindex.Row // No deleted row lies between the scan's position and this one. Nil if none follows.
	steps    int
}

func (c *writeCursor) seek(view writeindex.View, lower, upper []byte, reverse bool) {
	from, end := lower, upper
	if reverse {
		from, end = upper, lower
	}
	*c = writeCursor{view: view, reverse: reverse, end: end}
	c.deletion = view.Seek(from, writeindex.Search{States: writeindex.Deleted, Reverse: reverse})
	c.seekLiveRow(from, reverse)
}

func (c *writeCursor) seekLiveRow(from []byte, exclusive bool) {
	c.row = writebuffer.Row{}
	r := c.view.Seek(from, writeindex.Search{States: writeindex.Live, Reverse: c.reverse, Exclusive: exclusive})
	if r != nil && (bytes.Compare(r.Key, c.end) < 0) != c.reverse {
		c.row = writebuffer.Row{Key: r.Key, Value: r.Value, Here: true}
		c.steps++
	}
}

func (c *writeCursor) Row() *writebuffer.Row {
	if !c.row.Here {
		return nil
	}
	return &c.row
}

func (c *writeCursor) Next() { c.seekLiveRow(c.row.Key, true) }

// findDeletedKey returns the write set's copy of key if the transaction has deleted that row, and otherwise nil. The keys of
// successive calls must be in scan order.
func (c *writeCursor) findDeletedKey(key []byte) []byte {
	if c.deletion != nil && precedes(c.deletion.Key, key, c.reverse) {
		c.deletion = c.view.Seek(key, writeindex.Search{States: writeindex.Deleted, Reverse: c.reverse})
	}
	if c.deletion == nil || !bytes.Equal(c.deletion.Key, key) {
		return nil
	}
	return c.deletion.Key
}

// deletedRun is a sequence of stored rows that a scan has passed because the transaction has deleted them.
type deletedRun struct {
	keys  writeindex.Range
	steps int // The cost of passing the run.
}

const (
	seekSteps   = 16 // A seek costs about as much as stepping over this many rows.
	hiddenSteps = 2 * seekSteps
)

func (r *deletedRun) add(keys writeindex.Range, steps int) {
	r.keys = r.keys.Union(keys)
	r.steps += steps
}

// cacheDeletedRunIfCostly makes a run a hidden range if passing it was expensive. It doesn't after a spill, which may have stored a
// row that own still lists as deleted.
func (tx *Tx) cacheDeletedRunIfCostly(own ownWrites, r deletedRun) {
	if r.steps >= hiddenSteps && own.spillCount == tx.spill.count {
		own.order.hidden.Add(r.keys)
	}
}
