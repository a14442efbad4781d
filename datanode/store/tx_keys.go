package store

import (
	"encoding/binary"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/cache/rowcache"
	"github.com/atolldb/atoll/datanode/store/internal/txn/arena"
	"github.com/cespare/xxhash/v2"
)

func (c *Counters) add(m rowcache.Meta, sign int64) {
	if !m.Exists {
		return
	}
	c.Keys += sign
	c.Bytes += sign * m.Bytes
	if m.ExpireMS != 0 {
		c.Expires += sign
	}
	if m.NextMS != 0 {
		c.Timed += sign
	}
}

// currentMeta returns the size and expiry times of a Redis key that the transaction has changed, for updating the
// counters. userKey is the length of the Redis key in bytes.
func (p *txRow) currentMeta(userKey int) rowcache.Meta {
	if !p.exists {
		return rowcache.Meta{}
	}
	var r Row
	r.mustDecode(p.value)
	return rowcache.Meta{Exists: true, Bytes: rowBytes(userKey, p.value, &r), ExpireMS: r.ExpireMS, NextMS: r.NextMS}
}

// expired reports whether the Redis key that p stores has expired. p.value must be loaded.
func (p *txRow) expired(now int64) bool {
	var r Row
	r.mustDecode(p.value)
	return r.expired(now)
}

// Get returns the row of a key, or false if the key is missing or has expired. The row's Data must not be modified, and
// is valid until Commit or End, unless the caller opts in to the reuse of memory (tx_edit.go).
func (tx *Tx) Get(db DB, key []byte) (r Row, ok bool) {
	ok = tx.Read(db, key, &r)
	return r, ok
}

// Read is like Get, but decodes into r, which must be a zero Row. It leaves r zero if the key is missing or has
// expired.
func (tx *Tx) Read(db DB, key []byte, r *Row) (found bool) {
	row := tx.loadKeyRow(db, key)
	if !row.exists {
		return false
	}
	if row.cached != borrowed {
		tx.opts.Work.Spend(work.Copy(len(row.value)))
	}
	r.mustDecode(slices.Clip(row.value))
	tx.notifyIfExpired(db, key, r)
	if r.expired(tx.now) {
		*r = Row{}
		return false
	}
	return true
}

// Put inserts or replaces the main row of a Redis key. It copies key and r.Data. The old value may have further rows,
// such as a large hash's fields. Unless r refers to these rows by the same Version, they are deleted later in the
// background.
func (tx *Tx) Put(db DB, key []byte, r Row) {
	tx.put(db, key, &r)
	tx.notify(db, key, Written)
}

func (tx *Tx) put(db DB, key []byte, r *Row) {
	tx.opts.Work.Spend(work.WrittenRow + work.Copy(len(r.Data)))
	if db.i == functionsDB {
		tx.invalidateFunctionIndex()
	}
	row := tx.peekKeyRow(db, key)
	if row.exists && row.loaded {
		tx.discardOldValue(db, key, row.value, r.Spread, r.Version)
	}
	if r.Spread && len(tx.spill.versions) > 0 {
		if spill, _ := tx.spill.find(r.Version); spill != nil {
			spill.referenced = true
		}
	}
	reusableSize := len(r.Data) >= reuseBytesMin && len(r.Data) < arena.LargeBytes
	if row.dirty && !r.Spread && reusableSize {
		tx.putReusingMemory(row, r)
		return
	}
	tx.reserveRowMemory(len(r.Data))
	tx.setKeyRow(row, tx.keys.encodeRow(r), false)
}

// PutWithoutNotify is like Put, but doesn't invalidate WATCH or notify the listener. It is used for changes to a stream's
// consumer groups, which Redis doesn't treat as changes to the key.
func (tx *Tx) PutWithoutNotify(db DB, key []byte, r Row) {
	row := tx.peekKeyRow(db, key)
	quiet := !row.dirty || row.quiet
	tx.put(db, key, &r)
	tx.peekKeyRow(db, key).quiet = quiet
}

// Delete removes a key in constant time, whatever the size of its value. It reports whether the key existed and had not
// expired.
func (tx *Tx) Delete(db DB, key []byte) (existed bool) {
	if db.i == functionsDB {
		tx.invalidateFunctionIndex()
	}
	row := tx.peekKeyRow(db, key)
	if !row.exists {
		return false
	}
	expired := row.old.ExpireMS != 0 && row.old.ExpireMS <= tx.now
	if row.loaded {
		var r Row
		r.mustDecode(row.value)
		tx.discardOldValue(db, key, row.value, false, 0)
		expired = r.expired(tx.now)
	}
	tx.setKeyRow(row, nil, expired)
	tx.notify(db, key, Deleted)
	return !expired
}

// discardOldValue cleans up after a Redis key's old value, which is being replaced or deleted. value is the key's old
// encoded row, and spread and version are fields of its new Row.
//
// If the old value has further rows that the new value doesn't use, discardOldValue writes a marker so that they are deleted
// in the background. If the old value is a hash whose fields have all expired, these fields are added to the expiry
// statistics.
func (tx *Tx) discardOldValue(db DB, key, value []byte, spread bool, version uint64) {
	var old Row
	old.mustDecode(value)
	count := tx.store.opts.CountFields
	if count != nil && old.expiryState(tx.now) == Emptied {
		tx.expired.fields += count(old)
	}
	if !old.Spread || (spread && version == old.Version) {
		return
	}
	if spill, _ := tx.spill.find(old.Version); spill != nil {
		spill.referenced = false
		spill.dropped = true
		if spill.spilled { // The value was partly committed early, which has already written the marker.
			return
		}
	}
	tx.key = appendGarbageRow(tx.key[:0], db.ks.prefix, old.Version)
	marker := binary.AppendUvarint(nil, old.Count)
	tx.write(tx.key, append(marker, key...))
	tx.counterDelta(db.ks).Garbage++
}

// write adds a row to the write set. It is for all rows except the main row of a Redis key, which Put writes.
func (tx *Tx) write(key, value []byte) *txRow {
	tx.opts.Work.Spend(work.Copy(len(value)))
	row := tx.nonKeyRowForWrite(key)
	tx.reserveRowMemory(len(value))
	row.value = tx.others.Copy(value)
	row.exists = true
	row.dirty = true
	return row
}

func (tx *Tx) remove(key []byte) {
	row := tx.nonKeyRowForWrite(key)
	row.value = nil
	row.exists = false
	row.dirty = true
}

// nonKeyRowForWrite returns a row of tx.others for the caller to change, and adds it if necessary.
func (tx *Tx) nonKeyRowForWrite(key []byte) *txRow {
	tx.opts.Work.Spend(work.WrittenRow + work.Copy(len(key)))
	h := xxhash.Sum64(key)
	if row := tx.others.find(h, key); row != nil {
		tx.others.markChanged(row)
		row.reusable = false
		return row
	}
	tx.chargeMemory(len(key))
	return tx.others.add(h, key)
}

// counterDelta returns the transaction's pending change to a keyspace's counters, and creates it on first use.
func (tx *Tx) counterDelta(ks *keyspace) *replog.Delta {
	for i := range tx.entry.deltas {
		if d := &tx.entry.deltas[i]; d.Keyspace == ks.number {
			return d
		}
	}
	tx.entry.deltas = append(tx.entry.deltas, replog.Delta{Namespace: tx.ns.id, Keyspace: ks.number})
	return &tx.entry.deltas[len(tx.entry.deltas)-1]
}
