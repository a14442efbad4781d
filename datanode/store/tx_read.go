package store

import (
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store/fence"
	"github.com/atolldb/atoll/datanode/store/internal/cache/rowcache"
	"github.com/atolldb/atoll/datanode/store/internal/txn/arena"
	"github.com/cespare/xxhash/v2"
)

// txReader holds the resources that the reads and scans of a transaction share.
type txReader struct {
	buffers  writeBuffers // The write buffers for point reads. They are pinned before Pebble is read.
	points   pointReader
	snapshot *snapshot // Left by the last scan, for reuse.
	// The transaction's private copies of what the store caches about collections, by the prefix of their rows. They
	// reflect uncommitted writes.
	spans map[string]*tombstoneSpans
	ranks map[string]*fence.Index

	renaming      bool // The key row that is being read is about to be deleted, so it isn't worth caching.
	countSkipped  bool // The next scan counts the tombstones that Pebble skips before every row, not only the first.
	skipped       int  // Deleted rows that scans have skipped.
	writesScanned int  // Rows of the write set that were examined other than by their key. Tests bound this work.
	pageLoads     int  // Pages that the current command has added to the range cache.
	slowReads     int  // Reads that have probably waited for the disk.
}

// peekKeyRow returns the main row of a Redis key, with the metadata that is needed to overwrite or delete the key. The row's
// value may be left unloaded, unless it refers to further rows.
//
// If it has to read a large value, it drops the value at once, so the read is exempt from the memory limits. This way
// every key can still be deleted after a memory limit was lowered.
func (tx *Tx) peekKeyRow(db DB, key []byte) *txRow {
	p, _ := tx.peekOrReadKeyRow(db, key)
	return p
}

// peekOrReadKeyRow is like peekKeyRow, and also reports whether it had to read the row.
func (tx *Tx) peekOrReadKeyRow(db DB, key []byte) (p *txRow, read bool) {
	tx.mem.peeking = true
	p, read = tx.loadMeta(db, key)
	tx.mem.peeking = false
	// A transaction may peek at thousands of values, so it retains only the first few small ones.
	if read && tx.keys.Size >= arena.LargeBytes {
		tx.keys.unloadLast(p)
	}
	// The value is exempt from the memory limits, but the bookkeeping for very many keys is charged.
	if len(tx.keys.rows) > smallSet {
		tx.chargeMemory(0)
	}
	return p, read
}

// loadMeta finds the metadata of a Redis key in the transaction or the row cache, and otherwise reads the key's main
// row. The result read reports whether this call had to read the row.
func (tx *Tx) loadMeta(db DB, key []byte) (p *txRow, read bool) {
	p, fresh := tx.findOrAddKeyRow(db, key)
	if !fresh {
		return p, false
	}
	m, ok := tx.store.rowCache.Meta(tx.ns.cacheID(p.hash, p.key))
	if !ok || tx.purged || tx.snapshot != nil {
		tx.readKeyRow(p, len(key))
		return p, true
	}
	p.old = m
	p.exists = m.Exists
	p.loaded = !m.Exists
	return p, false
}

// findOrAddKeyRow returns the transaction's txRow for a key. fresh reports that the txRow was just added and is not filled in yet.
func (tx *Tx) findOrAddKeyRow(db DB, key []byte) (p *txRow, fresh bool) {
	tx.opts.Work.Spend(work.CachedRead)
	tx.key = appendKeyRow(tx.key[:0], db.ks.prefix, key)
	h := xxhash.Sum64(tx.key)
	p = tx.keys.find(h, tx.key)
	if p == nil {
		p, fresh = tx.keys.add(h, tx.key), true
	}
	if tx.access.recording {
		tx.noteAccess(db, p)
	}
	return p, fresh
}

// loadKeyRow returns the main row of a Redis key with its value loaded, as the transaction sees it.
func (tx *Tx) loadKeyRow(db DB, key []byte) *txRow {
	p, _ := tx.findOrAddKeyRow(db, key)
	if !p.loaded {
		tx.readKeyRow(p, len(key))
	}
	return p
}

// readKeyRow loads the main row of a Redis key that the transaction has not changed. userKey is the length of the Redis
// key.
func (tx *Tx) readKeyRow(p *txRow, userKey int) {
	p.loaded = true
	p.value = nil
	p.exists = false
	p.old = rowcache.Meta{}
	if tx.purged {
		return
	}
	if tx.snapshot != nil {
		p.value, p.exists = tx.readUncached(&tx.keys, p.key)
		if p.exists {
			var r Row
			r.mustDecode(p.value)
			p.old, _ = metaOf(userKey, p.value, &r)
		}
		return
	}
	name := tx.ns.cacheID(p.hash, p.key)
	found := tx.store.rowCache.GetOrBorrow(name, p.key, &tx.keys.Arena, len(tx.keys.packedReads) < borrowedRowsMax)
	tx.reserveRowMemory(0)
	p.value = found.Value
	p.exists = found.Exists
	if !found.Hit && !tx.store.filter.definitelyAbsent(p.hash, false) {
		p.value, p.exists = tx.readUncached(&tx.keys, p.key)
	}
	kind := rowcache.KeyRow
	if p.exists {
		var r Row
		r.mustDecode(p.value)
		p.old, kind = metaOf(userKey, p.value, &r)
		if r.Type != TypeString {
			tx.keys.notePackedRead(p, &r, &found)
		}
	}
	if !found.Hit && !tx.reader.renaming {
		tx.store.rowCache.Fill(name, p.key, rowcache.Read{
			Value: p.value, Meta: p.old, Kind: kind, ForWrite: tx.opts.Write, MetaOnly: tx.mem.peeking, Seq: found.Seq,
		})
	}
}

// metaOf returns the metadata and the kind under which the row cache stores the main row of a Redis key.
func metaOf(userKey int, value []byte, r *Row) (rowcache.Meta, rowcache.Kind) {
	kind := rowcache.KeyRow
	if r.Spread || r.NextMS != 0 {
		kind = rowcache.WholeKeyRow
	}
	return rowcache.Meta{Exists: true, Bytes: rowBytes(userKey, value, r), ExpireMS: r.ExpireMS, NextMS: r.NextMS}, kind
}

func memberMeta(value []byte, exists bool) rowcache.Meta {
	return rowcache.Meta{Exists: exists, Bytes: int64(len(value))}
}

// readMember reads the row of a collection's member through the row cache. metaOnly means that the caller needs only
// the length of the value.
func (tx *Tx) readMember(hash uint64, key []byte, metaOnly bool) ([]byte, bool) {
	if tx.purged {
		return nil, false
	}
	if tx.snapshot != nil {
		return tx.readUncached(&tx.others, key)
	}
	name := tx.ns.cacheID(hash, key)
	found := tx.store.rowCache.Get(name, key, &tx.others.Arena)
	tx.opts.Work.Spend(work.Copy(len(found.Value)))
	tx.reserveRowMemory(0)
	if found.Hit {
		return found.Value, found.Exists
	}
	element := isElement(key)
	if !element && tx.store.filter.definitelyAbsent(hash, true) {
		return nil, false
	}
	value, exists := tx.readUncached(&tx.others, key)
	tx.opts.Work.Spend(work.Copy(len(value)))
	// A list element that a write transaction reads is usually about to be removed, so it isn't cached.
	if !element || !tx.opts.Write {
		tx.store.rowCache.Fill(name, key, rowcache.Read{
			Value: value, Meta: memberMeta(value, exists), Kind: rowcache.MemberRow, ForWrite: tx.opts.Write, MetaOnly: metaOnly, Seq: found.Seq,
		})
	}
	return value, exists
}

// memberSize returns the length of a member's value and whether the member exists. It avoids reading the value if the
// row cache knows the length, and never retains it.
func (tx *Tx) memberSize(hash uint64, key []byte) (int, bool) {
	if m, known := tx.store.rowCache.Meta(tx.ns.cacheID(hash, key)); known && !tx.purged && tx.snapshot == nil {
		return int(m.Bytes), m.Exists
	}
	tx.mem.peeking = true
	value, exists := tx.readMember(hash, key, true)
	tx.mem.peeking = false
	tx.others.FreeLast(value)
	return len(value), exists
}

// readUncached reads one row into the arena of s, bypassing the row cache. A transaction with several keys uses one Pebble iterator
// for all its point reads.
func (tx *Tx) readUncached(s *rowSet, key []byte) (value []byte, exists bool) {
	if tx.snapshot != nil {
		return tx.readSnapshot(s, key)
	}
	tx.opts.Work.Spend(work.CachedRead)
	found := func(v []byte) {
		tx.reserveRowMemory(len(v))
		value, exists = s.Copy(v), true
	}
	if tx.reader.buffers == nil {
		tx.reader.buffers = *tx.store.buffers.pinAll()
	}
	if v, state := tx.store.readMemory(tx.reader.buffers, key); state >= rowAbsent {
		if state == rowPresent {
			found(v)
		}
		return value, exists
	}
	began := tx.beginTimedRead()
	defer func() { tx.ns.preloadWaste.addLookup(tx.endTimedRead(began)) }()
	several := len(tx.opts.Hashes) > 1 || len(tx.keys.rows)+len(tx.others.rows) > 1
	tx.reader.points.read(tx.ns, key, several, found)
	return value, exists
}

// beginTimedRead must be called before a read of Pebble, and its result passed to endTimedRead. It calls TxOptions.Waits if the read is
// likely to wait for the disk.
func (tx *Tx) beginTimedRead() readStart {
	tx.opts.Work.Spend(work.Seek)
	if tx.store.reads.files.RecentlyWaitedForDisk() {
		tx.opts.beforeWait()
	}
	return tx.store.reads.startTiming()
}

// endTimedRead reports whether a read has probably waited for the disk. If so, it counts the read and calls TxOptions.Waits.
func (tx *Tx) endTimedRead(began readStart) (waited bool) {
	waited = tx.store.reads.waitedForDiskSince(began)
	if waited {
		tx.reader.slowReads++
		tx.opts.beforeWait()
	}
	return waited
}

// close releases the iterators and write buffers that the transaction's reads have pinned.
func (r *txReader) close() {
	r.points.close()
	if r.snapshot != nil {
		r.snapshot.close()
		r.snapshot = nil
	}
	r.buffers.unpin()
	r.buffers = nil
}

// State says whether a key exists and whether it has expired.
type State uint8

// The states of a key.
const (
	Missing State = iota
	Live
	Expired // The key has expired, but its row is not deleted yet.
	Emptied // The key is a hash whose fields have all expired, but its row is not deleted yet.
)

// KeyState returns the state of a key. Like an overwrite, it avoids reading the value if cached metadata is enough.
func (tx *Tx) KeyState(db DB, key []byte) State {
	p := tx.peekKeyRow(db, key)
	if !p.exists {
		return Missing
	}
	var r Row
	if p.loaded {
		r.mustDecode(p.value)
	} else {
		r.ExpireMS = p.old.ExpireMS
	}
	tx.notifyIfExpired(db, key, &r)
	return r.expiryState(tx.now)
}

// RecordExpiredFields records that the transaction has removed n expired hash fields. Commit reports the total to
// Options.Expired.
func (tx *Tx) RecordExpiredFields(n int) { tx.expired.fields += n }
