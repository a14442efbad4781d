package store

import (
	"bytes"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/storage/liverows"
	"github.com/atolldb/atoll/datanode/store/internal/txn/writeindex"
)

// Scans of index rows among tombstones.
//
// Each update of a document deletes some index rows and inserts others, so a small, busy index consists mostly of tombstones
// until a compaction comes. The simple way is to remember the spans of tombstones, as collections do. But these lie between all
// live rows, and a seek for each row costs more than ten times as much as a scan. So a query that has passed more tombstones than
// rows copies the live rows of that range into memory, and later queries read them there.
//
// What must hold:
//
//   - applyState.mu guards a keyspace's copy. Each log entry changes it under that lock, and each snapshot takes its own copy under
//     that lock, so the two always agree.
//   - A range is read from a snapshot of its own, without the lock. The changes since that snapshot are collected, and applied when
//     the range is added.
//   - A copy that has left the cache misses changes, and never returns to it.

const (
	// A scan copies its range if it has skipped tombstonesMin more tombstones than it has read rows. bytesPerTombstone bytes of
	// values count as one more row.
	tombstonesMin     = 64
	bytesPerTombstone = 256
	// A copied range has readAheadRows more than twice the rows of the scan, but at most loadBytesMax.
	readAheadRows = 256
	loadBytesMax  = 4 << 20
	// A transaction with more rows doesn't use the copy, because each scan would have to apply them to it.
	ownRowsMax = 1024
	// chargeStepBytes is the granularity with which a copy's size is reported to the cache.
	chargeStepBytes = 16 << 10
)

// liveIndexRows is the copy of some ranges of one keyspace.
type liveIndexRows struct {
	rows       liverows.Map
	generation uint64 // The Namespace.cacheGeneration in which it is valid.
	created    time.Time
	charged    int        // Its size in the cache, in bytes.
	loading    *rangeLoad // At most one range is being read.
}

// rangeLoad collects the changes to a range while it is being read.
type rangeLoad struct {
	liverows.Range
	changes []rowChange
	bytes   int
}

type rowChange struct {
	liverows.Row
	exists bool
}

// liveRowsOf returns the copy of a keyspace, or nil. The caller holds applyState.mu.
func (x *indexing) liveRowsOf(ks *keyspace) *liveIndexRows {
	live, ok := ks.indexes.live.Peek()
	if ok && live.generation != ks.ns.cacheGeneration.Load() {
		x.live.Remove(&ks.indexes.live)
		return nil
	}
	return live
}

// updateLiveRows is called for each index row that a log entry writes or deletes.
func (x *indexing) updateLiveRows(ks *keyspace, key, value []byte, exists bool) {
	live := x.liveRowsOf(ks)
	if live == nil {
		return
	}
	if load := live.loading; load != nil && load.Contains(key) {
		row := liverows.NewRow(key, value)
		load.changes = append(load.changes, rowChange{row, exists})
		load.bytes += row.Bytes()
		if load.bytes > loadBytesMax {
			live.loading = nil
		}
	}
	live.rows.Apply(key, value, exists)
	x.chargeLiveRows(ks, live)
}

// chargeLiveRows reports the copy's size to the cache, and discards a copy that has become too large.
func (x *indexing) chargeLiveRows(ks *keyspace, live *liveIndexRows) {
	switch size := live.rows.Bytes(); {
	case size > x.liveBytesMax:
		x.live.Remove(&ks.indexes.live)
	case size >= live.charged || size < live.charged-2*chargeStepBytes:
		live.charged = size + chargeStepBytes
		x.live.Put(&ks.indexes.live, live, live.charged)
	}
}

// usesLiveRows reports whether scans go through scanLiveRows.
func (r IndexRows) usesLiveRows() bool {
	if !r.snapshot || r.tx.opts.background || r.tx.purged {
		return false
	}
	if r.tx.indexes.wrote && len(r.tx.others.rows) > ownRowsMax {
		return false
	}
	return r.tx.indexes.snapshot.keyspace == r.db.ks
}

// scanLiveRows yields the rows of a snapshot, from the copy where that covers them.
func (r IndexRows) scanLiveRows(own ownWrites, rest liverows.Range, yield func(key, value []byte) bool) {
	live := r.tx.indexes.snapshot.live
	if r.tx.indexes.wrote && live.Bytes() > 0 {
		r.tx.eachWriteSetRow(&r.tx.others, rest.From, rest.To, writeindex.Written|writeindex.Deleted, func(p *txRow) {
			live.Apply(p.key, p.value, p.exists)
		})
	}
	live.Scan(rest, r.reverse, func(span liverows.Range) bool { return r.scanStoredRows(own, span, yield) }, yield)
}

// scanStoredRows scans a range that the copy lacks, and adds it if it has many tombstones. It returns false if yield has.
func (r IndexRows) scanStoredRows(own ownWrites, span liverows.Range, yield func(key, value []byte) bool) (more bool) {
	from := r.reader()
	defer func(outer int) { from.reader.skipped = outer }(from.reader.skipped) // An enclosing scan has its own count.
	from.reader.skipped = 0
	rows, size := 0, 0
	more = true
	from.scan(own, span.From, span.To, r.reverse)(func(key, value []byte) bool {
		rows++
		size += len(value)
		more = yield(key, value)
		return more
	})
	if from.reader.skipped > tombstonesMin+rows+size/bytesPerTombstone {
		r.loadLiveRows(span, 2*rows+readAheadRows)
	}
	return more
}

// loadLiveRows adds the first rows of a range, in the direction of the scan, to the keyspace's copy.
func (r IndexRows) loadLiveRows(span liverows.Range, rowsMax int) {
	x, load := &r.tx.store.indexing, &rangeLoad{Range: span}
	if !x.beginLoad(r.db.ks, load) {
		return
	}
	var covered liverows.Range // It stays empty if the scan fails.
	var rows []liverows.Row
	defer func() { x.endLoad(r.db.ks, load, covered, rows) }()
	var tx Tx
	if r.tx.ns.BeginSnapshot(&tx) != nil {
		return
	}
	defer tx.End()
	tx.opts.Yields = true
	size := 0
	for key, value := range tx.scan(ownWrites{}, span.From, span.To, r.reverse) {
		if len(rows) == rowsMax || size > min(loadBytesMax, x.liveBytesMax/4) {
			if r.reverse {
				span.From = append(bytes.Clone(key), 0)
			} else {
				span.To = bytes.Clone(key)
			}
			break
		}
		row := liverows.NewRow(key, value)
		rows = append(rows, row)
		size += row.Bytes()
	}
	if r.reverse {
		slices.Reverse(rows)
	}
	covered = span
}

// beginLoad starts to collect the changes to a range, and reports whether the range may be added.
func (x *indexing) beginLoad(ks *keyspace, load *rangeLoad) bool {
	x.store.applier.mu.Lock()
	defer x.store.applier.mu.Unlock()
	live := x.liveRowsOf(ks)
	if live != nil && live.rows.Bytes() > x.liveBytesMax/2 {
		if time.Since(live.created) < cacheIdleTime {
			return false
		}
		live = nil // Make room for the ranges that are read now.
	}
	if live == nil {
		live = &liveIndexRows{generation: ks.ns.cacheGeneration.Load(), created: time.Now()}
		x.chargeLiveRows(ks, live)
	}
	if _, _, overlaps := live.rows.Next(load.Range, false); overlaps || live.loading != nil {
		return false
	}
	live.loading = load
	return true
}

// endLoad adds the rows that were read. They may already reflect some of the collected changes, which is harmless.
func (x *indexing) endLoad(ks *keyspace, load *rangeLoad, covered liverows.Range, rows []liverows.Row) {
	x.store.applier.mu.Lock()
	defer x.store.applier.mu.Unlock()
	live := x.liveRowsOf(ks)
	if live == nil || live.loading != load {
		return
	}
	live.loading = nil
	if covered.IsEmpty() {
		return
	}
	live.rows.Cover(covered, rows)
	for _, change := range load.changes {
		live.rows.Apply(change.Key, change.Value, change.exists)
	}
	x.chargeLiveRows(ks, live)
}
