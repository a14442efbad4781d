package store

import (
	"github.com/atolldb/atoll/datanode/store/internal/cache/rowcache"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// A packed collection may take tens of kilobytes, of which a command often needs one member. Such a row differs from others in two ways:
//
//   - Package datatype adds an index to it in the row cache, and transactions then borrow both without a copy.
//   - A transaction unloads it between two commands. Otherwise a script that reads one member from each of many keys would hold
//     all their values.

const (
	// packedReadBytes is the size from which a packed collection that was only read is unloaded.
	packedReadBytes = 2 << 10
	// packedReadsRetained is the number of such rows at which a transaction unloads them.
	packedReadsRetained = 32
	// borrowedRowsMax bounds the rows that a transaction has borrowed at a time. No budget is charged for them, and each can keep
	// the garbage collector from freeing a slab of the cache.
	borrowedRowsMax = 2 * packedReadsRetained
)

// cachedState says how the value of an unchanged key row relates to the row cache.
type cachedState uint8

const (
	notCached  cachedState = iota // It is a copy, and the cache has no use for an index.
	wantsIndex                    // It is a copy of a value that is read often.
	borrowed                      // It points into the cache. Its spare capacity is its index.
)

// notePackedRead is called after the key row p has been read, and decoded as r.
func (s *rowSet) notePackedRead(p *txRow, r *Row, found *rowcache.Result) {
	if r.Spread || r.NextMS != 0 || r.Type.IsByteArray() || r.Type.Layout() == keytype.Entries {
		return
	}
	switch {
	case found.Lent:
		p.cached = borrowed
	case found.WantsIndex:
		p.cached = wantsIndex
	}
	if found.Lent || len(p.value) >= packedReadBytes {
		s.packedReads = append(s.packedReads, s.indexOf(p))
	}
}

// FreeKeyRows stops charging the transaction for key rows that it no longer needs, once they are many: replaced values, and large packed
// collections that it has only read. Earlier results stay valid, but keep their memory in use. It must not be called during a scan of keys.
func FreeKeyRows(tx *Tx) {
	compact := tx.keys.compactionDue()
	if compact || len(tx.keys.packedReads) >= packedReadsRetained { // A compaction would copy the borrowed rows.
		tx.keys.unloadPackedReads()
	}
	if compact {
		tx.spare = nil
		tx.keys.compact(tx.opts.Work)
	}
}

// unloadPackedReads drops the values of the large packed collections that are still unchanged. Earlier results stay valid.
func (s *rowSet) unloadPackedReads() {
	for _, i := range s.packedReads {
		if p := &s.rows[i]; !p.dirty {
			p.unload()
		}
	}
	s.packedReads = s.packedReads[:0]
}

// unload leaves an unchanged key row with only its metadata. The next read loads the value again.
func (p *txRow) unload() {
	p.value = nil
	p.loaded = false
	p.cached = notCached
}

// PackedIndex returns the index that CachePackedIndex has stored for the packed collection at key, which the transaction has just
// read. The index must not be modified. If there is none, wanted reports whether the value is read often enough to build one.
func PackedIndex(tx *Tx, db DB, key []byte) (index []byte, wanted bool) {
	p := tx.loadKeyRow(db, key)
	if p.cached == borrowed {
		return p.value[len(p.value):cap(p.value)], false
	}
	return nil, p.cached == wantsIndex
}

// CachePackedIndex offers the row cache an index for which PackedIndex has just asked. The cache keeps it until the key is written
// or evicted.
func CachePackedIndex(tx *Tx, db DB, key, index []byte) {
	p := tx.loadKeyRow(db, key)
	if p.cached != wantsIndex {
		return
	}
	tx.store.rowCache.AddIndex(tx.ns.cacheID(p.hash, p.key), p.key, p.value, index)
	p.unload() // The next command borrows the value.
}
