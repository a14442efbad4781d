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

// cachedAtOnce rows of an entry go into the row cache and the filter together, so that the processor waits for their memory once.
const cachedAtOnce = 32

// cachedRow is a key row or a member that an entry has changed, on its way into the row cache.
type cachedRow struct {
	key, value []byte
	hash       uint64
	userKey    int  // bytes of a key row's name
	element    bool // a member of which isElement holds
	member     bool
	set        bool
	added      bool // the row is there now, and wasn't known to be
}

// observe looks at the rows that the batch of an entry has changed, for what is kept of them in memory.
func (s *Store) observe(payload []byte, index uint64) error {
	rows := s.applier.rows[:0]
	for r := batchrepr.Read(payload); ; {
		kind, key, value, ok, err := r.Next()
		if !ok || len(rows) == cachedAtOnce {
			s.updateCaches(rows)
			clear(rows) // lets go of the entry
			rows = rows[:0]
		}
		if !ok {
			return err
		}
		if kind == pebble.InternalKeyKindRangeDelete { // of rows that nothing refers to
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
			if k.kind == kindKey && k.ks == functionsDB { // whose writer has the namespace to itself
				s.Namespace(k.ns).derived.Store(nil)
			}
		default:
			s.observeOther(&k, key, set)
		}
	}
}

// updateCaches writes rows through the row cache, and tells the filter and the gaps of the new ones.
func (s *Store) updateCaches(rows []cachedRow) {
	names := s.applier.ids[:len(rows)]
	s.rowCache.PrefetchSlots(names)
	if slices.ContainsFunc(rows, func(r cachedRow) bool { return len(r.value) > rowcache.InlineBytes && !r.element }) {
		s.prefetchValues(names)
	}
	for i := range rows {
		rows[i].added = !s.updateRowCache(names[i], &rows[i]) && rows[i].set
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

// updateRowCache gives a row to the row cache, and reports whether the row was known to be there before.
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
	if row.decode(r.value) != nil { // a read will say so
		s.rowCache.Drop(n)
		return false
	}
	m, kind := metaOf(r.userKey, r.value, &row)
	return s.rowCache.Update(n, r.key, r.value, m, kind)
}

// observeOther takes a tenant's row of a kind that the row cache doesn't hold.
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
