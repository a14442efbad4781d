package store

import (
	"bytes"
	"iter"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store/internal/txn/writeindex"
	"github.com/atolldb/atoll/datanode/store/writebuffer"
)

// SubRows yields the name and value of each sub row within the bounds. Sub rows hold the parts of a large value, such as a
// hash's fields. The iteration sees the rows as they were when it began, including the transaction's own writes. It may
// omit rows that the transaction deletes in the meantime. The slices are valid only until the next row.
func (tx *Tx) SubRows(db DB, key []byte, version uint64, s Sub, b Bounds) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		tx.key = appendSubPrefix(tx.key[:0], db.ks.prefix, s.kind(), key, version)
		n := len(tx.key)
		both := slices.Concat(tx.key, b.From, tx.key, b.To) // Both bounds share one allocation.
		prefix, lower, upper := both[:n:n], slices.Clip(both[:n+len(b.From)]), slices.Clip(both[n+len(b.From):])
		if b.To == nil {
			upper = prefixEnd(prefix)
		}
		if bytes.Compare(lower, upper) >= 0 {
			return
		}
		scan := subScan{prefix: prefix, lower: lower, upper: upper, reverse: b.Reverse, sub: s, own: tx.openWriteCursor(&tx.others)}
		defer scan.own.close()
		if tx.mayUseRangeCache(db, key, version) && tx.scanCached(&scan, db, key, yield) {
			return
		}
		tx.scanSubRows(scan, yield)
	}
}

// KeyBounds limits a scan to the keys that start with Prefix and are not less than From. A nil From starts at the first
// key.
type KeyBounds struct {
	From, Prefix []byte
	// Loose lets the scan skip key ranges that are known to hold only tombstones. The scan still returns every key that
	// exists for its whole duration, but may miss a key that is created concurrently.
	Loose bool
	// Expired includes the keys that have expired but are not yet deleted, so that the caller can bound its work.
	Expired bool
}

// Expired reports whether a row has expired at the transaction's time.
func (tx *Tx) Expired(r *Row) bool { return r.expired(tx.now) }

// Keys yields the unexpired keys of a database in order, with their rows. Unless the transaction is exclusive, other
// transactions may write concurrently. All scans of the transaction then see the store as it was at its first scan.
func (tx *Tx) Keys(db DB, b KeyBounds) iter.Seq2[[]byte, Row] {
	return func(yield func(key []byte, r Row) bool) {
		n := len(db.ks.prefix) + 1
		tx.key = appendKeyRow(tx.key[:0], db.ks.prefix, b.Prefix)
		upper := prefixEnd(tx.key)
		lower := slices.Concat(tx.key[:n], maxKey(b.From, b.Prefix))
		if bytes.Compare(lower, upper) >= 0 {
			return
		}
		own := tx.openWriteCursor(&tx.keys)
		defer own.close()
		visit := func(k, v []byte) bool {
			var r Row
			r.mustDecode(v)
			if !b.Expired && r.expired(tx.now) {
				return true
			}
			return yield(k[n:], r)
		}
		if b.Loose { // With the iterator in a variable, the callers' variables would escape to the heap.
			tx.scanKeyRows(own, lower, upper)(visit)
		} else {
			tx.scan(own, lower, upper, false)(visit)
		}
	}
}

// keepSnapshotForReuse saves v for the transaction's next scan, or closes v if it can't be reused. Opening a snapshot costs
// more than a short scan. Reuse is correct because no other transaction can change the locked keys, and for all other
// keys one point-in-time view is enough. LockKey discards the snapshot when it adds a lock.
func (tx *Tx) keepSnapshotForReuse(v *snapshot) {
	tx.ns.reportFileBytes(v.pebble.it, &v.pebble.counted)
	if tx.reader.snapshot != nil || v.pebble.err != nil || v.spillCount != tx.spill.count {
		v.close()
		return
	}
	tx.reader.snapshot = v
}

// newSnapshot opens a snapshot of the store's current state. In a snapshot transaction, it clones the transaction's
// snapshot instead.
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

// reportRows is the number of rows after which a long scan reports what it has read from sstables so far, and may yield.
// That many rows take a few hundred microseconds.
const reportRows = 1024

// scan yields the rows in [lower, upper). The transaction's uncommitted writes in own take precedence over the stored
// rows.
func (tx *Tx) scan(own ownWrites, lower, upper []byte, reverse bool) iter.Seq2[[]byte, []byte] {
	return func(yield func(k, v []byte) bool) {
		v := tx.reader.snapshot
		tx.reader.snapshot = nil
		if v == nil { // This is the first scan, or an enclosing scan is using the saved snapshot.
			v = tx.newSnapshot()
		}
		defer func() {
			if tx.indexes.parent != nil { // A query needs only the total, which is cheaper than countSkipped.
				tx.reader.skipped += v.pebble.skippedSinceSeek()
			}
			tx.reader.writesScanned += v.own.steps
			tx.keepSnapshotForReuse(v)
		}()
		counts := tx.reader.countSkipped
		tx.reader.countSkipped = false
		start := func() {
			v.own.seek(own.view, lower, upper, reverse)
			began := tx.beginTimedRead()
			v.pebble.countSkipped = counts
			v.seek(lower, upper, reverse)
			tx.endTimedRead(began)
		}
		start()
		for rows := 1; ; rows++ {
			r := tx.advanceToVisibleRow(v, own, lower, upper)
			if r == nil || !yield(r.Key, r.Value) {
				return
			}
			if rows%reportRows == 0 || v.spillCount != tx.spill.count {
				tx.ns.reportFileBytes(v.pebble.it, &v.pebble.counted)
			}
			if rows%reportRows == 0 && tx.opts.Yields {
				tx.yieldUntimed()
			}
			if v.spillCount == tx.spill.count {
				v.next()
				continue
			}
			// The transaction has committed part of a large value, or added a lock, since the snapshot was opened.
			// Continue on a new snapshot. The old snapshot would keep write buffers and overwritten rows in memory while
			// more parts are committed.
			if reverse {
				upper = bytes.Clone(r.Key)
			} else {
				lower = append(bytes.Clone(r.Key), 0)
			}
			next := tx.newSnapshot() // Open before closing v, so that a panic here doesn't cause v to be closed twice.
			v.close()
			v = next
			start()
		}
	}
}

// advanceToVisibleRow returns the current row of a scan of [lower, upper), or the next one if that row is deleted. It returns nil
// at the end.
func (tx *Tx) advanceToVisibleRow(v *snapshot, own ownWrites, lower, upper []byte) *writebuffer.Row {
	for run := (deletedRun{}); ; tx.reader.skipped++ {
		r := v.row()
		tx.reader.skipped += v.pebble.skipped
		v.pebble.skipped = 0
		if v.pebble.err != nil { // Fail even if r is valid, because Pebble may have missed a row that precedes r.
			panicOnReadError("scan rows", v.pebble.err)
		}
		if r != nil {
			tx.opts.Work.Spend(work.ScannedRow + work.Copy(len(r.Key)+len(r.Value)))
		}
		stored := r != nil && v.layer > 0
		if stored && (!r.Here || v.hasRangeDeletes && v.rangeDeleted(r.Key, v.layer)) {
			v.next()
			continue
		}
		if own.order == nil {
			return r
		}
		if stored {
			if hidden, ok := own.order.hidden.Find(r.Key); ok {
				run.add(hidden, seekSteps)
				began := tx.beginTimedRead()
				v.seekPast(hidden, lower, upper)
				tx.endTimedRead(began)
				continue
			}
			if key := v.own.findDeletedKey(r.Key); key != nil {
				run.add(writeindex.Range{From: key, To: key}, 1)
				v.next()
				continue
			}
		}
		tx.cacheDeletedRunIfCostly(own, run)
		return r
	}
}
