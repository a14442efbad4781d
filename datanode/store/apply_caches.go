package store

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/atolldb/atoll/datanode/store/internal/rowcache"
	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// cachedAtOnce is the number of rows that are written to the row cache and the key filter as one batch. Their memory is
// prefetched together, so that the CPU cache misses overlap.
const cachedAtOnce = 32

// cachedRow is a key row or member row that a log entry has changed and that has yet to be written to the row cache.
type cachedRow struct {
	key, value []byte
	hash       uint64
	userKey    int  // For a key row, the length of the Redis key in bytes.
	element    bool // The row is a member row that looks like a list element: see isElement.
	member     bool
	set        bool
	added      bool // The entry sets the row, and the row cache didn't know that it existed.
}

// observe updates all in-memory state that is derived from rows, such as the caches, the key filter and the database
// mappings, for the rows in an entry's payload.
func (s *Store) observe(payload []byte, index uint64) error {
	rows := s.applier.rows[:0]
	for r := batchrepr.Read(payload); ; {
		kind, key, value, ok, err := r.Next()
		if !ok || len(rows) == cachedAtOnce {
			s.updateCaches(rows)
			clear(rows) // Drop the references to the entry's memory.
			rows = rows[:0]
		}
		if !ok {
			return err
		}
		// Range deletions only cover rows that are no longer reachable, so the caches need no update.
		if kind == pebble.InternalKeyKindRangeDelete {
			s.removed.add(&removal{span: span{bytes.Clone(key), bytes.Clone(value)}, index: index})
			continue
		}
		k, good := parseRowKey(key)
		set := kind == pebble.InternalKeyKindSet
		switch {
		case !good:
		case k.ns == 0:
			s.observeSystem(k, value, set)
		case k.kind == kindKey || k.kind == kindMember:
			hash, member := xxhash.Sum64(key), k.kind == kindMember
			s.applier.ids[len(rows)] = s.rowCache.ID(hash, key)
			rows = append(rows, cachedRow{key: key, value: value, hash: hash, userKey: len(k.rest), member: member, element: member && isElement(key), set: set})
			// A function changed, so the value cached by Tx.Derive is stale. The writer has locked the whole namespace,
			// so no transaction can store a stale value afterwards.
			if k.kind == kindKey && k.ks == functionsDB {
				s.Namespace(k.ns).derived.Store(nil)
			}
		default:
			s.observeOther(&k, key, set)
		}
	}
}

// updateCaches writes rows to the row cache. It also reports the rows that may be new to the key filter and to the
// caches of tombstone spans.
func (s *Store) updateCaches(rows []cachedRow) {
	ids := s.applier.ids[:len(rows)]
	s.rowCache.PrefetchSlots(ids)
	if slices.ContainsFunc(rows, func(r cachedRow) bool { return len(r.value) > rowcache.InlineBytes && !r.element }) {
		s.prefetchValues(ids)
	}
	for i := range rows {
		rows[i].added = !s.updateRowCache(ids[i], &rows[i]) && rows[i].set
	}
	s.dropPages(rows)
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
func (s *Store) updateRowCache(n rowcache.ID, r *cachedRow) (was bool) {
	switch {
	case r.element:
		return s.rowCache.Update(n, r.key, r.value, memberMeta(r.value, r.set), rowcache.ElementRow)
	case r.member && len(r.value) > rowcache.WriteThroughMax && isPiece(r.key):
		return s.rowCache.Update(n, r.key, r.value, memberMeta(r.value, r.set), rowcache.PieceRow)
	case r.member:
		return s.rowCache.Update(n, r.key, r.value, memberMeta(r.value, r.set), rowcache.MemberRow)
	case !r.set:
		return s.rowCache.Update(n, r.key, nil, rowcache.Meta{}, rowcache.KeyRow)
	}
	var row Row
	if row.decode(r.value) != nil { // The row is corrupt. Don't cache it, so that the next read reports the error.
		s.rowCache.Drop(n)
		return false
	}
	m, kind := metaOf(r.userKey, r.value, &row)
	return s.rowCache.Update(n, r.key, r.value, m, kind)
}

// observeOther updates the in-memory state for a tenant's row that is neither a key row nor a member row. The row cache
// doesn't hold such rows.
func (s *Store) observeOther(k *rowKey, key []byte, set bool) {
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
		s.Namespace(k.ns).keyspace(k.ks).garbageCursor.lower(k.rest)
	case k.kind == kindExpiry && set && len(k.rest) >= 8:
		ks := s.Namespace(k.ns).keyspace(k.ks)
		ks.expiryCursor.lower(k.rest)
		ks.scheduleSweep(int64(binary.BigEndian.Uint64(k.rest)))
	}
}

func (s *Store) observeSystem(k rowKey, value []byte, set bool) {
	ns, rest, ok := decodeNumber(k.rest)
	if !ok {
		return
	}
	if k.kind == sysImport {
		s.Namespace(ns).observeImport(rest, value, set)
		return
	}
	n, _, ok := decodeNumber(rest)
	switch {
	case k.kind == sysPurged && set:
		s.Namespace(ns).purged.Store(true)
		s.queuePurge(ns)
	case !ok:
	case k.kind == sysMapping && set:
		if ks, _, ok := decodeNumber(value); ok && n < Databases {
			space := s.Namespace(ns)
			space.dbs[n].Store(space.keyspace(ks))
		}
	case k.kind == sysDropped:
		s.Namespace(ns).observeDropped(n, value, set)
	}
}
