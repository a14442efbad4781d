package store

import (
	"slices"

	"github.com/atolldb/atoll/datanode/store/internal/rowcache"
	"github.com/atolldb/atoll/datanode/store/prefetch"
	"github.com/cespare/xxhash/v2"
)

// A run knows its keys before it calls its first command. Finding a row in the row cache takes two waits for memory, one for the slot and one for the
// value, which together take longer than the rest of a short command. So the run names its next rows first, and the processor fetches all their slots at the
// same time, and then all their values. None of this changes what a command finds, reads the disk, or can fail.

const (
	// prefetchRowsMax rows are named at once at most: about so many stay in any of the processor's caches until the run comes to them.
	prefetchRowsMax = 2048
	// PrefetchNameMax bounds the names that are worth hashing twice, in bytes.
	PrefetchNameMax = 256
)

// Expect says that the run is about to read or write a key. Gather follows the last call.
func (tx *Tx) Expect(db DB, key []byte) {
	if len(key) <= PrefetchNameMax && len(tx.prefetchQueue) < prefetchRowsMax {
		tx.key = appendKeyRow(tx.key[:0], db.ks.prefix, key)
		tx.queuePrefetch(tx.key)
	}
}

// ExpectMember is Expect for the row of a member under the version that CachedVersion has returned.
func (tx *Tx) ExpectMember(db DB, key []byte, version uint64, name []byte) {
	if len(tx.prefetchQueue) < prefetchRowsMax {
		tx.queuePrefetch(tx.subKey(db, key, version, SubMember, name))
	}
}

func (tx *Tx) queuePrefetch(row []byte) {
	tx.prefetchQueue = append(tx.prefetchQueue, tx.store.rowCache.ID(xxhash.Sum64(row), row))
}

// Gather asks for the slots and the values of the rows that are expected.
func (tx *Tx) Gather() {
	tx.store.rowCache.PrefetchSlots(tx.prefetchQueue)
	tx.store.prefetchValues(tx.prefetchQueue)
	tx.prefetchQueue = tx.prefetchQueue[:0]
}

// CachedVersion returns the version of the spread collection at key, if the row cache knows one. It is good for ExpectMember alone.
func (tx *Tx) CachedVersion(db DB, key []byte) (version uint64, ok bool) {
	if len(key) > PrefetchNameMax {
		return 0, false
	}
	tx.key = appendKeyRow(tx.key[:0], db.ks.prefix, key)
	c := tx.store.rowCache
	c.PeekWholeKeyRow(c.ID(xxhash.Sum64(tx.key), tx.key), func(value []byte) {
		var r Row
		err := r.decode(value)
		version, ok = r.Version, err == nil && r.Spread
	})
	return version, ok
}

// prefetchAtOnce is roughly the number of memory loads that a CPU keeps in flight.
const prefetchAtOnce = 32

// prefetchValues asks the processor for the records of those rows that have one, and for the filter's blocks of those that have no slot. It looks for all of them
// first, since each lock would wait for the memory that was asked for before.
func (s *Store) prefetchValues(names []rowcache.ID) {
	var records [prefetchAtOnce][]byte
	var known [prefetchAtOnce]bool
	for some := range slices.Chunk(names, prefetchAtOnce) {
		for i, n := range some {
			records[i], known[i] = s.rowCache.RecordStart(n)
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
