package store

import (
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store/internal/txn/arena"
	"github.com/cespare/xxhash/v2"
)

// A MULTI, a script or a pipeline may change one value thousands of times, as with the SETBITs of a client's Bloom filter.
// The simple way is to copy the whole row into new memory at each change, which keeps all earlier results valid. But the
// transaction then grows by kilobytes for each changed bit, and spends most of its time on page faults and garbage collection.
// So a row's memory is reused in two ways:
//
//   - EditData and WritePiece change a byte array in place.
//   - Put encodes a row into the memory of a value that an earlier command has replaced. Within one command the old value
//     stays intact, because a command such as LPOP replies from it after writing the new one.
//
// What must hold: only the memory of a row with txRow.reusable is overwritten, and a caller has to opt in, by calling one of
// this file's methods. Package command/family opts in for every data command: its onData calls ReuseReplacedValues after each.
// A value of arena.LargeBytes or more is never reusable. Such values, and replaced sub rows, are freed instead (tx_compact.go).

// EditInPlaceMax is the length in bytes up to which EditData certainly changes a value in place. It leaves room for the row's header.
const EditInPlaceMax = arena.LargeBytes - rowHeaderMax - 1

// reuseBytesMin is the size of Row.Data from which Put reuses memory.
const reuseBytesMin = 64

// valueBuffer returns an empty buffer with room for n bytes, for the next value of p. If p has changed before, it may be growing,
// so the buffer gets room for growthCapacity bytes. The caller must then replace p.value, and set p.reusable to reusable.
func (tx *Tx) valueBuffer(s *rowSet, p *txRow, n, growthCapacity int) (b []byte, reusable bool) {
	if p.dirty && growthCapacity < arena.LargeBytes {
		n = max(n, growthCapacity)
	}
	tx.reserveRowMemory(n)
	return s.Zeros(n)[:0], n < arena.LargeBytes
}

// putReusingMemory sets the key row p to r, which it encodes into tx.spare if it fits there.
func (tx *Tx) putReusingMemory(p *txRow, r *Row) {
	b, reusable := tx.spare[:0], true
	if n := len(r.Data) + rowHeaderMax; n <= cap(b) {
		tx.spare = nil
	} else {
		b, reusable = tx.valueBuffer(&tx.keys, p, n, n+len(r.Data)/4)
	}
	if p.reusable {
		tx.replaced = p.value
	}
	tx.setKeyRow(p, appendRow(b, r), false)
	p.reusable = reusable
}

// ReuseReplacedValues lets the transaction overwrite or free values that it has written and replaced since. Call it between two
// commands, because all earlier results of Get and Read for a key that was written afterwards become invalid.
func (tx *Tx) ReuseReplacedValues() {
	if tx.replaced != nil {
		tx.spare = tx.replaced
		tx.replaced = nil
	}
	FreeKeyRows(tx)
	if tx.others.compactionDue() {
		tx.others.compact(tx.opts.Work)
	}
}

// editableValue returns p's value, zero-padded to at least n bytes, in memory that the caller may change.
func (tx *Tx) editableValue(s *rowSet, p *txRow, n, growthCapacity int) (value []byte, reusable bool) {
	value, reusable = p.value, p.reusable
	n = max(n, len(value))
	if !reusable || n > cap(value) {
		value, reusable = tx.valueBuffer(s, p, n, growthCapacity)
		value = append(value, p.value...)
	}
	clear(value[len(value):n])
	return value[:n], reusable
}

// EditData marks a key as written, and returns its Row.Data, zero-padded to at least n bytes. The caller may change these
// bytes until its next use of the transaction. The key must be live and not spread. Earlier results for it become invalid.
func (tx *Tx) EditData(db DB, key []byte, n int) []byte {
	p := tx.loadKeyRow(db, key)
	var r Row
	r.mustDecode(p.value)
	header := len(p.value) - len(r.Data)
	value, reusable := tx.editableValue(&tx.keys, p, header+n, header+n+n/4)
	tx.setKeyRow(p, value, false)
	p.reusable = reusable
	tx.notify(db, key, Written)
	return value[header:]
}

// GetPiece is like GetSubRow for a piece of a byte array, but keeps the piece in the transaction, so that further reads and
// writes of it copy nothing. The result is valid until the piece is written.
func (tx *Tx) GetPiece(db DB, key []byte, version uint64, name []byte) ([]byte, bool) {
	if p := tx.loadPiece(tx.subKey(db, key, version, SubMember, name)); p != nil {
		return p.value, p.exists
	}
	return nil, false
}

// loadPiece returns the transaction's row for a piece, or nil if the piece is missing and the transaction hasn't changed it.
func (tx *Tx) loadPiece(k []byte) *txRow {
	h := xxhash.Sum64(k)
	p := tx.others.find(h, k)
	if p == nil {
		if value, exists := tx.readMember(h, k, false); exists {
			tx.chargeMemory(len(k))
			p = tx.others.add(h, k)
			p.value = value
			p.exists = true
			p.reusable = len(value) < arena.LargeBytes
		}
	}
	return p
}

// WritePiece copies data into a piece of a byte array at the given offset, and returns the piece's new length. It creates or
// zero-pads the piece as needed. row is the array's key row. Earlier results for the piece become invalid.
func (tx *Tx) WritePiece(db DB, key []byte, row *Row, name []byte, offset int, data []byte) int {
	k := tx.subKey(db, key, row.Version, SubMember, name)
	p := tx.loadPiece(k)
	if p == nil {
		p = tx.nonKeyRowForWrite(k)
	} else if !p.dirty {
		tx.opts.Work.Spend(work.WrittenRow + work.Copy(len(p.value)))
	}
	if len(tx.reader.spans) > 0 {
		tx.reader.splitTombstoneSpans(k)
	}
	value, reusable := tx.editableValue(&tx.others, p, offset+len(data), 1<<row.Piece)
	copy(value[offset:], data)
	newBuffer := !p.dirty || cap(value) != cap(p.value)
	tx.others.markChanged(p)
	p.value = value
	p.exists = true
	p.dirty = true
	p.reusable = reusable
	tx.notify(db, key, Written)
	if newBuffer && len(tx.spill.versions) > 0 {
		tx.trackAndMaybeSpill(p, db, key, row.Version)
	}
	return len(value)
}
