package store

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/atolldb/atoll/datanode/store/internal/cache/rowcache"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// cachedAtOnce is the number of rows that are added to the row cache and the in-memory Bloom filter in one step. Their
// memory is prefetched together, so that the CPU cache misses overlap.
const cachedAtOnce = 32

// cachedRow is a changed row that has yet to be written to the row cache. It is either the main row of a Redis key (a
// key row) or the row of one member of a collection (a member row).
type cachedRow struct {
	ns         *Namespace
	key, value []byte
	hash       uint64
	userKey    int  // For a key row, the length of the Redis key in bytes.
	element    bool // The row's key has the form of a list element's key.
	member     bool
	set        bool
	added      bool // The entry sets the row, and the row cache didn't know that it existed.
}

// cacheID returns the ID under which the row cache holds a row of the namespace. hash must be the xxhash of key.
func (n *Namespace) cacheID(hash uint64, key []byte) rowcache.ID {
	return n.store.rowCache.ID(hash, key).InGeneration(n.cacheGeneration.Load())
}

// observeBatchRows updates the store's in-memory state for each row that a log entry writes or deletes. That state includes the
// caches, the Bloom filter and the mapping of databases to key ranges.
func (s *Store) observeBatchRows(payload []byte, index uint64, timeMS int64) error {
	writes := writeDetector{store: s, index: index, timeMS: timeMS}
	rows := s.applier.rows[:0]
	var ns *Namespace     // The namespace of the last row. Most entries have only one.
	var indexed *keyspace // The keyspace of the last row of a search index.
	for r := batchrepr.Read(payload); ; {
		kind, key, value, ok, err := r.Next()
		if !ok || len(rows) == cachedAtOnce {
			s.updateCaches(rows)
			clear(rows) // Drop the references to the entry's memory.
			rows = rows[:0]
		}
		if !ok {
			writes.finish()
			return err
		}
		// Only the range cache can hold reachable rows in a deleted range.
		if kind == pebble.InternalKeyKindRangeDelete {
			s.ranges.DeleteRange(key[:subPrefixLen(key)], key, value)
			s.removed.add(&removal{span: span{bytes.Clone(key), bytes.Clone(value)}, index: index})
			continue
		}
		row, parsed := parseRowKey(key)
		set := kind == pebble.InternalKeyKindSet
		if parsed && row.ns != 0 {
			ns = writes.observe(&row, set)
			if isSub(row.kind) {
				s.updateRangeCache(key, value, set)
			}
			if len(ns.loggedKeyspaces) > 0 {
				s.indexing.logChangedKey(ns, &row, index)
			}
		}
		switch {
		case !parsed:
		case row.ns == 0:
			if row.kind == sysCopy && set {
				s.resetBeforeCopyStateChange(row, value)
			}
			s.observeSystemRow(row, value, set)
			writes.observeSystemRow(&row, set)
		case row.kind == kindKey || row.kind == kindMember:
			hash := xxhash.Sum64(key)
			member := row.kind == kindMember
			s.applier.ids[len(rows)] = ns.cacheID(hash, key)
			rows = append(rows, cachedRow{ns: ns, key: key, value: value, hash: hash, userKey: len(row.rest), member: member, element: member && isElement(key), set: set})
			// A Redis function has changed, so drop the namespace's cached index of its functions. The writer has
			// locked the whole namespace, so no other transaction can cache the old index again.
			if row.kind == kindKey && row.ks == functionsDB {
				ns.derived.Store(nil)
			}
		case isIndexKind(row.kind):
			if indexed == nil || !bytes.Equal(indexed.prefix, row.prefix) {
				indexed = s.Namespace(row.ns).keyspace(row.ks)
			}
			if row.kind == kindSchema && !set {
				indexed.indexes.dropped.Add(1)
			}
			s.indexing.observeRow(indexed, row.kind, key, index)
			s.indexing.updateLiveRows(indexed, key, value, set)
		default:
			s.observeUncachedRow(&row, key, set)
		}
	}
}

// updateCaches writes rows to the row cache. Each row that may be new is also added to the Bloom filter, and is cut out
// of the cached key ranges that are known to hold only tombstones.
func (s *Store) updateCaches(rows []cachedRow) {
	ids := s.applier.ids[:len(rows)]
	s.rowCache.PrefetchSlots(ids)
	if slices.ContainsFunc(rows, func(r cachedRow) bool { return len(r.value) > rowcache.InlineBytes && !r.element }) {
		s.prefetchValues(ids)
	}
	for i := range rows {
		existed := s.updateRowCache(ids[i], &rows[i])
		rows[i].added = rows[i].set && !existed
	}
	for i := range rows {
		if rows[i].added && !rows[i].element {
			s.filter.prefetch(rows[i].hash)
		}
	}
	for i := range rows {
		r := &rows[i]
		if !r.added {
			continue
		}
		if !r.element {
			s.filter.add(r.hash, r.member)
		}
		if r.member {
			s.tombstones.rowAdded(r.key)
		} else {
			s.keyTombstones.rowAdded(r.key)
		}
	}
}

// updateRowCache writes a row to the row cache, and reports whether the cache knew that the row already existed.
func (s *Store) updateRowCache(id rowcache.ID, r *cachedRow) (existed bool) {
	switch {
	case r.ns.CopyState().Phase == placement.Incoming: // A move's rows would evict those that other tenants use.
		s.rowCache.Drop(id)
		return false
	case r.element:
		return s.rowCache.Update(id, r.key, r.value, memberMeta(r.value, r.set), rowcache.ElementRow)
	case r.member && len(r.value) > rowcache.WriteThroughMax && isPiece(r.key):
		return s.rowCache.Update(id, r.key, r.value, memberMeta(r.value, r.set), rowcache.PieceRow)
	case r.member:
		return s.rowCache.Update(id, r.key, r.value, memberMeta(r.value, r.set), rowcache.MemberRow)
	case !r.set:
		return s.rowCache.Update(id, r.key, nil, rowcache.Meta{}, rowcache.KeyRow)
	}
	var row Row
	if row.decode(r.value) != nil { // The row is corrupt. Don't cache it, so that the next read reports the error.
		s.rowCache.Drop(id)
		return false
	}
	meta, kind := metaOf(r.userKey, r.value, &row)
	return s.rowCache.Update(id, r.key, r.value, meta, kind)
}

// observeUncachedRow updates the in-memory state for a tenant's row that the row cache doesn't hold, such as a sorted set's
// score, a stream entry or a row of the expiry index.
func (s *Store) observeUncachedRow(k *rowKey, key []byte, set bool) {
	switch {
	case isSub(k.kind):
		if set {
			s.tombstones.rowAdded(key)
		}
		if k.kind == kindScore {
			s.ranks.rowChanged(SubScore, key, set)
		} else if k.kind == kindTime {
			s.ranks.rowChanged(SubTime, key, set)
		}
	case k.kind == kindGarbage && set:
		s.Namespace(k.ns).keyspace(k.ks).garbageCursor.rewindTo(k.rest)
	case k.kind == kindExpiry && set && len(k.rest) >= 8:
		ks := s.Namespace(k.ns).keyspace(k.ks)
		ks.expiryCursor.rewindTo(k.rest)
		ms := int64(binary.BigEndian.Uint64(k.rest))
		ks.indexes.expiry.rowAdded(ms)
		ks.scheduleSweep(ms)
	}
}

func (s *Store) observeSystemRow(row rowKey, value []byte, set bool) {
	ns, rest, ok := decodeNumber(row.rest)
	if !ok {
		return
	}
	if row.kind == sysImport {
		s.Namespace(ns).observeImport(rest, value, set)
		return
	}
	number, _, ok := decodeNumber(rest)
	switch {
	case row.kind == sysCopy && set:
		s.Namespace(ns).observeCopyState(value)
	case row.kind == sysPurged && set:
		s.observePurge(ns)
		s.queueNamespaceReclaim(ns)
	case !ok:
	case row.kind == sysMapping && set:
		ks, _, decoded := decodeNumber(value)
		if decoded && number < Databases {
			space := s.Namespace(ns)
			space.dbs[number].Store(space.keyspace(ks))
			space.advanceDataVersion()
		}
	case row.kind == sysDropped:
		s.Namespace(ns).observeDroppedKeyspace(number, value, set)
	}
	if changed := s.namespaces.find(ns); changed != nil {
		changed.markChanged()
	}
}
