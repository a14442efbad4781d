package store

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/txn/arena"
	"github.com/cockroachdb/pebble/v2"
)

// txEntry is a transaction's part of a log entry.
type txEntry struct {
	kind    replog.Kind
	subject uint64
	records []byte // Records of a Pebble batch, without its header.
	count   uint32 // Number of records.
	deltas  []replog.Delta
	order   []*txRow // Scratch space: the rows to encode.
}

// reset empties the entry. It keeps the buffer for reuse unless a large row has grown it.
func (e *txEntry) reset() {
	if cap(e.records) > arena.RetainMax {
		e.records = nil
	}
	e.records = e.records[:0]
	e.count = 0
	e.deltas = e.deltas[:0]
}

// needsOwnEntry reports whether the transaction needs a log entry of its own. Only plain data writes can share an entry.
func (e *txEntry) needsOwnEntry() bool { return e.kind != replog.KindData || e.subject != 0 }

// encode turns the changed rows into records of a Pebble batch, and computes the changes to the counters.
//
// The write buffer accepts rows in any order, so the rows are sorted only if the transaction locks the whole namespace.
// Such a transaction may undo a FLUSHDB, and then the order matters. The row that points the database at its old data
// must be applied before the row that marks this data as unused is deleted.
func (tx *Tx) encode() error {
	tx.expired.keys = 0
	var ks *keyspace // The keyspace of the previous row.
	for i := range tx.keys.rows {
		p := &tx.keys.rows[i]
		if !p.dirty {
			continue
		}
		if ks == nil || !bytes.HasPrefix(p.key, ks.prefix) {
			k, _ := parseRowKey(p.key)
			ks = tx.ns.keyspace(k.ks)
		}
		tx.accountKeyRow(ks, p)
	}
	for _, s := range [...]*rowSet{&tx.keys, &tx.others} {
		for i := range s.rows {
			if s.rows[i].dirty {
				tx.entry.order = append(tx.entry.order, &s.rows[i])
			}
		}
	}
	if tx.opts.Exclusive {
		slices.SortFunc(tx.entry.order, func(a, b *txRow) int { return bytes.Compare(a.key, b.key) })
	}
	size := 0
	for _, p := range tx.entry.order {
		size += len(p.key) + len(p.value) + recordLengths
	}
	if err := tx.chargeCommitCopies(size); err != nil {
		return err
	}
	b := slices.Grow(tx.entry.records, size)
	for _, r := range tx.ranges {
		b = appendRecord(b, byte(pebble.InternalKeyKindRangeDelete), r.from, r.to)
	}
	for _, p := range tx.entry.order {
		b = p.appendTo(b)
	}
	tx.entry.records = b
	tx.entry.count = uint32(len(tx.ranges) + len(tx.entry.order))
	return nil
}

// set adds a record that writes a row.
func (e *txEntry) set(key, value []byte) {
	e.records = appendRecord(e.records, byte(pebble.InternalKeyKindSet), key, value)
	e.count++
}

// appendTo appends the record that writes or deletes the row.
func (p *txRow) appendTo(b []byte) []byte {
	if p.exists {
		return appendRecord(b, byte(pebble.InternalKeyKindSet), p.key, p.value)
	}
	return appendDelete(b, p.key)
}

// recordLengths is the maximum size, in bytes, of a record's kind and its two length prefixes.
const recordLengths = 1 + 2*binary.MaxVarintLen32

func appendRecord(b []byte, kind byte, key, value []byte) []byte {
	b = append(b, kind)
	b = binary.AppendUvarint(b, uint64(len(key)))
	b = append(b, key...)
	b = binary.AppendUvarint(b, uint64(len(value)))
	return append(b, value...)
}

func appendDelete(b, key []byte) []byte {
	b = append(b, byte(pebble.InternalKeyKindDelete))
	b = binary.AppendUvarint(b, uint64(len(key)))
	return append(b, key...)
}

// accountKeyRow updates the counters and the expiry index from the difference between the old and the new state of a
// Redis key.
func (tx *Tx) accountKeyRow(ks *keyspace, p *txRow) {
	key := p.key[len(ks.prefix)+1:]
	d := tx.counterDelta(ks)
	var c Counters
	c.add(p.old, -1)
	now := p.currentMeta(len(key))
	c.add(now, 1)
	d.Keys += c.Keys
	d.Bytes += c.Bytes
	d.Expires += c.Expires
	d.Timed += c.Timed
	if p.old.ExpireMS != 0 && p.old.ExpireMS <= tx.now {
		tx.expired.keys++
	}
	before, after := earliest(p.old.ExpireMS, p.old.NextMS), earliest(now.ExpireMS, now.NextMS)
	if before == after {
		return
	}
	if before != 0 {
		tx.key = appendExpiryRow(tx.key[:0], ks.prefix, before, key)
		tx.remove(tx.key)
	}
	if after != 0 {
		tx.key = appendExpiryRow(tx.key[:0], ks.prefix, after, key)
		tx.write(tx.key, nil)
		tx.expired.added++
	}
}

// rowBytes returns the bytes that a Redis key and its whole value add to Counters.Bytes, even if the value is stored in
// several rows. userKey is the length of the Redis key.
func rowBytes(userKey int, value []byte, r *Row) int64 {
	n := int64(userKey + len(value))
	if r.Spread {
		n += int64(r.Bytes)
	}
	return n
}
