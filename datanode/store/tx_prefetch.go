package store

import (
	"slices"

	"github.com/atolldb/atoll/datanode/store/internal/cache/rowcache"
	"github.com/atolldb/atoll/datanode/store/prefetch"
	"github.com/cespare/xxhash/v2"
)

// A row cache lookup costs two CPU cache misses, one for the slot and one for the value. Together they take longer than
// the rest of a short command. A transaction knows its keys before it executes its first command, so it queues the rows
// that it will need, and the CPU prefetches all their slots in parallel, and then all their values. Prefetching never
// changes a result, reads the disk or fails.

const (
	// prefetchRowsMax limits the prefetch queue to roughly the number of rows that stay in the CPU caches until the
	// transaction uses them.
	prefetchRowsMax = 2048
	// PrefetchNameMax is the length, in bytes, of the longest key or member name that is prefetched. Prefetching hashes
	// the name a second time, which doesn't pay off for longer names.
	PrefetchNameMax = 256
)

// QueuePrefetch queues a key that the transaction is about to read or write for prefetching. Call Prefetch after the last
// key.
func (tx *Tx) QueuePrefetch(db DB, key []byte) {
	if len(key) <= PrefetchNameMax && len(tx.prefetchQueue) < prefetchRowsMax {
		tx.key = appendKeyRow(tx.key[:0], db.ks.prefix, key)
		tx.queuePrefetch(tx.key)
	}
}

// QueueMemberPrefetch queues a member of a collection for prefetching into the CPU cache. version must come from
// CachedCollectionVersion.
func (tx *Tx) QueueMemberPrefetch(db DB, key []byte, version uint64, name []byte) {
	if len(tx.prefetchQueue) < prefetchRowsMax {
		tx.queuePrefetch(tx.subKey(db, key, version, SubMember, name))
	}
}

func (tx *Tx) queuePrefetch(row []byte) {
	tx.prefetchQueue = append(tx.prefetchQueue, tx.ns.cacheID(xxhash.Sum64(row), row))
}

// Prefetch prefetches the row cache slots and values of the queued rows into the CPU cache, and empties the queue.
func (tx *Tx) Prefetch() {
	tx.store.rowCache.PrefetchSlots(tx.prefetchQueue)
	if t := tx.access.tracker; t != nil {
		for _, row := range tx.prefetchQueue {
			t.Prefetch(row.Hash)
		}
	}
	tx.store.prefetchValues(tx.prefetchQueue)
	tx.prefetchQueue = tx.prefetchQueue[:0]
}

// prefetchMetadata is like Prefetch for rows whose values aren't needed.
func (tx *Tx) prefetchMetadata() {
	tx.store.rowCache.PrefetchSlots(tx.prefetchQueue)
	tx.prefetchQueue = tx.prefetchQueue[:0]
}

// KeyPrefetch prefetches keys of several namespaces of one store, for transactions that have too few keys to prefetch their own. It
// takes no locks. The zero value is ready for use.
type KeyPrefetch struct {
	store *Store
	row   []byte
	queue []rowcache.ID
}

// Add queues a key of the namespace's database db.
func (p *KeyPrefetch) Add(n *Namespace, db int, key []byte) {
	if ks := n.dbs[db].Load(); ks != nil && len(key) <= PrefetchNameMax && len(p.queue) < prefetchRowsMax {
		p.row = appendKeyRow(p.row[:0], ks.prefix, key)
		p.store = n.store
		p.queue = append(p.queue, n.cacheID(xxhash.Sum64(p.row), p.row))
	}
}

// Run prefetches the queued keys, and empties the queue.
func (p *KeyPrefetch) Run() {
	if p.store != nil {
		p.store.rowCache.PrefetchSlots(p.queue)
		p.store.prefetchValues(p.queue)
	}
	p.store = nil
	p.queue = p.queue[:0]
}

// CachedCollectionVersion returns the version number that is part of the row keys of a large collection's members. It returns
// false if the collection at key is stored inline or isn't in the row cache. The result ignores the transaction's own
// writes, so use it only for prefetching.
func (tx *Tx) CachedCollectionVersion(db DB, key []byte) (version uint64, ok bool) {
	if len(key) > PrefetchNameMax {
		return 0, false
	}
	tx.key = appendKeyRow(tx.key[:0], db.ks.prefix, key)
	tx.store.rowCache.PeekCollectionMainRow(tx.ns.cacheID(xxhash.Sum64(tx.key), tx.key), func(value []byte) {
		var r Row
		err := r.decode(value)
		version, ok = r.Version, err == nil && r.Spread
	})
	return version, ok
}

// prefetchAtOnce is roughly the number of memory loads that a CPU keeps in flight.
const prefetchAtOnce = 32

// prefetchValues prefetches the cached value of each row into the CPU cache. For a row that isn't in the row cache, it
// prefetches the row's block of the Bloom filter instead. It looks up a group of rows before it issues their
// prefetches, because a prefetch that misses the TLB would delay the next lookup.
func (s *Store) prefetchValues(names []rowcache.ID) {
	var records [prefetchAtOnce][]byte
	var known [prefetchAtOnce]bool
	for some := range slices.Chunk(names, prefetchAtOnce) {
		for i, n := range some {
			records[i], known[i] = s.rowCache.BytesToPrefetch(n)
		}
		for i, n := range some {
			if known[i] {
				prefetch.Slice(records[i])
			} else {
				s.filter.prefetch(n.Hash)
			}
		}
	}
}
