package store

import (
	"bytes"
	"iter"
	"slices"
	"time"
)

// Subs yields name and value of the sub rows in bounds, as they were when the iteration began, the
// transaction's own writes included; rows that it removes meanwhile may be left out. The slices are valid for one step.
func (tx *Tx) Subs(db DB, key []byte, version uint64, s Sub, b Bounds) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		tx.key = appendSubPrefix(tx.key[:0], db.ks.prefix, s.kind(), key, version)
		n := len(tx.key)
		both := slices.Concat(tx.key, b.From, tx.key, b.To) // one allocation
		prefix, lower, upper := both[:n:n], slices.Clip(both[:n+len(b.From)]), slices.Clip(both[n+len(b.From):])
		if b.To == nil {
			upper = prefixEnd(prefix)
		}
		if bytes.Compare(lower, upper) >= 0 {
			return
		}
		for k, v := range tx.scanSubRows(prefix, lower, upper, b.Reverse) {
			if !yield(k[n:], v) {
				return
			}
		}
	}
}

// KeyBounds limit a walk over keys: From inclusive, nil is the start; only keys that start with Prefix.
type KeyBounds struct {
	From, Prefix []byte
	// Loose walks pass over what is known to be removed. They meet every key that is there all the time, and may miss one that others
	// make meanwhile.
	Loose bool
}

// Keys yields the live keys of a database in order, with their rows. Without an exclusive run others
// may write meanwhile: all walks of the run see the store as it was at the first.
func (tx *Tx) Keys(db DB, b KeyBounds) iter.Seq2[[]byte, Row] {
	return func(yield func(key []byte, r Row) bool) {
		prefix := append(append([]byte(nil), db.ks.prefix...), kindKey)
		n := len(prefix)
		lower := append(prefix[:n:n], b.Prefix...)
		upper := prefixEnd(lower)
		if from := append(prefix[:n:n], b.From...); bytes.Compare(from, lower) > 0 {
			lower = from
		}
		if bytes.Compare(lower, upper) >= 0 {
			return
		}
		own := tx.openWriteCursor(&tx.keys, lower, upper, false)
		rows := tx.scan(own, lower, upper, false)
		if b.Loose {
			rows = tx.scanKeyRows(own, lower, upper)
		}
		for k, v := range rows {
			var r Row
			r.mustDecode(v)
			if !r.expired(tx.now) && !yield(k[n:], r) {
				break
			}
		}
		tx.reader.reuseWriteCursor(own)
	}
}

// openWriteCursor copies the dirty rows of s in [lower, upper).
func (tx *Tx) openWriteCursor(s *rowSet, lower, upper []byte, reverse bool) *writeCursor {
	c := tx.reader.writeCursor
	if tx.reader.writeCursor = nil; c == nil { // or another walk has it
		c = new(writeCursor)
	}
	*c = writeCursor{reverse: reverse, rows: c.all[:0], highWater: c.highWater}
	for i := range s.rows {
		p := &s.rows[i]
		if p.dirty && bytes.Compare(p.key, lower) >= 0 && bytes.Compare(p.key, upper) < 0 {
			c.rows = c.add(c.rows, p)
		}
	}
	c.all, c.highWater = c.rows, max(c.highWater, len(c.rows))
	return c
}

// reuseWriteCursor has the next walk of the run use the memory of one that has ended.
func (r *txReader) reuseWriteCursor(c *writeCursor) { r.writeCursor = c }

// resetWriteCursor lets go of the rows in that memory.
func (r *txReader) resetWriteCursor() {
	if c := r.writeCursor; c != nil && c.highWater > rowsMax {
		r.writeCursor = nil
	} else if c != nil {
		clear(c.all[:c.highWater])
		*c = writeCursor{all: c.all}
	}
}

// reuseSnapshot has the next walk of the run use a sight: opening one costs more than a short walk. What the run has locked stays
// as it was, and of the rest it sees one moment.
func (tx *Tx) reuseSnapshot(v *snapshot) {
	if tx.reader.snapshot != nil || v.pebble.err != nil || v.spillCount != tx.spill.count {
		v.close()
		return
	}
	tx.reader.snapshot = v
}

// newSnapshot looks at the store as it is now, or as it was.
func (tx *Tx) newSnapshot() *snapshot {
	if tx.snapshot != nil {
		v := tx.snapshot.clone()
		v.spillCount = tx.spill.count
		return v
	}
	v, err := tx.store.openSnapshot()
	if err != nil {
		panicOnReadError("open iterator", err)
	}
	v.spillCount = tx.spill.count
	return v
}

// scan yields the rows in [lower, upper) of the store under those of the run's own.
func (tx *Tx) scan(own *writeCursor, lower, upper []byte, reverse bool) iter.Seq2[[]byte, []byte] {
	return func(yield func(k, v []byte) bool) {
		v := tx.reader.snapshot
		if tx.reader.snapshot = nil; v == nil { // or another walk is under way
			v = tx.newSnapshot()
		}
		defer func() { tx.reuseSnapshot(v) }()
		counts := tx.reader.countSkipped
		tx.reader.countSkipped = false
		start := func() {
			own.setBounds(lower, upper)
			began := time.Now()
			v.pebble.countSkipped = counts
			v.seek(own, lower, upper, reverse)
			tx.noteReadTime(began)
		}
		for start(); ; {
			r := v.row()
			tx.reader.skipped += v.pebble.skipped
			v.pebble.skipped = 0
			if v.pebble.err != nil { // it may have had a row before this one
				panicOnReadError("walk rows", v.pebble.err)
			}
			if r == nil {
				return
			}
			gone := !r.Here || v.layer > 0 && (tx.inRange(r.Key) || v.hasRangeDeletes && v.rangeDeleted(r.Key, v.layer))
			if gone {
				tx.reader.skipped++
			} else if !yield(r.Key, r.Value) {
				return
			}
			if v.spillCount == tx.spill.count {
				v.next()
				continue
			}
			// The run has committed rows ahead meanwhile. To go on with the old sight would keep in memory whatever is written from then on.
			if reverse {
				upper = bytes.Clone(r.Key)
			} else {
				lower = append(bytes.Clone(r.Key), 0)
			}
			next := tx.newSnapshot() // if that panics, v is closed once
			v.close()
			v = next
			start()
		}
	}
}
