package rowcache

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"

	"github.com/atolldb/atoll/datanode/store/internal/txn/arena"
	"github.com/cespare/xxhash/v2"
)

// writtenKinds is the number of kinds that enter the cache when they are written.
const writtenKinds = ElementRow + 1

// testCache wraps a Cache with shorter calls, and checks its invariants.
type testCache struct{ c *Cache }

func newTestCache(values, slots int) testCache { return testCache{New(values, slots)} }

// Get returns a row's value, nil if it is known to be absent.
func (r testCache) Get(hash uint64, key []byte) (value []byte, known bool, seen uint64) {
	f := r.c.Get(r.c.ID(hash, key), key, new(arena.Arena))
	return f.Value, f.Hit, f.Seq
}

// Keep calls Fill with a value that was read from storage. The value is nil if the row was absent.
func (r testCache) Keep(hash uint64, key, value []byte, kind Kind, write bool, seen uint64) {
	r.c.Fill(r.c.ID(hash, key), key, Read{value, cachedMeta(value, kind), kind, write, write, seen})
}

// Update passes an applied write to the cache. The value is nil for a deletion.
func (r testCache) Update(hash uint64, key, value []byte, kind Kind) {
	r.c.Update(r.c.ID(hash, key), key, value, cachedMeta(value, kind), kind)
}

// cachedMeta returns the metadata for a value. Every other version of a key row gets an expiry time.
func cachedMeta(value []byte, kind Kind) Meta {
	m := Meta{Exists: value != nil, Bytes: int64(len(value))}
	if kind < MemberRow && len(value) >= 8 && value[7]%2 == 0 {
		m.ExpireMS = int64(binary.BigEndian.Uint64(value))
	}
	return m
}

// Meta reports whether the cache has a row's metadata, which an overwrite needs. The function fits reports whether that
// metadata matches a given value.
func (r testCache) Meta(hash uint64, key []byte, kind Kind) (fits func(value []byte) bool, known bool) {
	m, known := r.c.Meta(r.c.ID(hash, key))
	return func(value []byte) bool { return m == cachedMeta(value, kind) }, known
}

// Check verifies every slot against its record, and returns the number of records.
func (r testCache) Check() (values int, err error) {
	for i := range r.c.shards {
		s := &r.c.shards[i]
		if len(s.slabs.ends) > s.slabs.limit {
			return 0, fmt.Errorf("%d slabs, the limit is %d", len(s.slabs.ends), s.slabs.limit)
		}
		places, taken := map[uint32]bool{}, uint64(0)
		if s.table == nil {
			continue
		}
		for j := range len(s.table.groups) * ways {
			g := &s.table.groups[j/ways]
			e, tag := &g.slots[j%ways], uint16(g.tags[j%ways/4]>>(j%4*16))
			if e.flags != 0 {
				taken++
			}
			if (tag != 0) != (e.flags != 0) || tag != 0 && s.table.find(ID{e.seeded, uint64(e.hash)}) != e {
				return 0, errors.New("a slot and its tag disagree")
			}
			switch {
			case e.flags == 0 || e.record == 0:
				if e.flags&(rowNeedsValue|rowExists|rowInline) == rowNeedsValue|rowExists {
					return 0, errors.New("a row that needs its value has none")
				}
				continue
			case places[e.record]:
				return 0, errors.New("two rows have one record")
			case e.flags&rowExists == 0:
				return 0, errors.New("an absent row has a value")
			case e.flags&rowInline != 0:
				return 0, errors.New("a row has two values")
			}
			places[e.record] = true
			k, _ := s.slabs.read(e.record)
			if maphash.Bytes(r.c.seed, k) != e.seeded || uint32(xxhash.Sum64(k)) != e.hash {
				return 0, fmt.Errorf("the record of another row: %q", k)
			}
		}
		values += len(places)
		if taken != s.used {
			return 0, fmt.Errorf("%d slots are in use, counted are %d", taken, s.used)
		}
	}
	return values, nil
}
