package store

import (
	"bytes"
	"encoding/binary"

	"github.com/atolldb/atoll/datanode/internal/work"
	"github.com/atolldb/atoll/datanode/store/internal/arena"
	"github.com/atolldb/atoll/datanode/store/internal/rowcache"
	"github.com/cespare/xxhash/v2"
)

// A list page is a group of consecutive list elements, packed into one value of the row cache. Pages exist only in
// memory.
//
// A scan costs about 100 ns per row, mostly for merging Pebble's levels, whereas a page costs one cache lookup. A page
// holds the elements whose indexes differ only in the lowest bits, so a push or a pop invalidates only the page at that
// end of the list. The applier drops the page of each element that it changes (apply_caches.go).
//
// Pages are built by read-only transactions that hold the list's lock stripe, and only on the second cache miss since
// the page last changed. The end of a busy queue is therefore always scanned, and evicts nothing from the cache.
// EachCachedListElement stops at the first missing page, so repeated reads of a new range build its pages one after another.
//
// A page has an entry for each index up to that of its last element: the element's length plus one (varint) and its bytes,
// or 0 if no element has the index. An empty value records that the elements can't form a page.

const (
	// PageElements is the maximum number of elements in a page. A page covers the indexes from one multiple of
	// PageElements up to the next.
	PageElements = 32
	pageBytes    = 16 << 10 // Size limit of a page.
	// pageMark is the last byte of a page's cache key, which otherwise equals the row key of the page's first element.
	// The extra byte keeps the two keys from colliding.
	pageMark = 0xff
)

// appendPageKey appends the cache key of a page, which is a group of consecutive list elements that is cached as one
// value. element is the row key of any element in the page.
func appendPageKey(dst, element []byte) []byte {
	dst = append(dst, element...)
	dst[len(dst)-1] &^= PageElements - 1
	return append(dst, pageMark)
}

// CanUseListPageCache reports whether the transaction may read a list from pages, which are cached groups of consecutive elements.
// The transaction must be read-only, hold the key's lock, and not read from a snapshot.
func (tx *Tx) CanUseListPageCache(db DB, key []byte) bool {
	return !tx.isWritable() && !tx.purged && tx.snapshot == nil && tx.HoldsLock(HashKey(db.i, key))
}

// EachCachedListElement calls fn for up to n elements of a list, starting at the index from, until fn returns false. It reads only
// pages, which are cached groups of consecutive elements. It stops at the first page that isn't available, and at the
// first index without an element, so the caller must scan for any remaining elements. Each value is valid only during the call.
func (tx *Tx) EachCachedListElement(db DB, key []byte, version, from uint64, n int64, fn func(value []byte) bool) {
	if !tx.CanUseListPageCache(db, key) {
		return
	}
	memory := arena.Arena{Buf: tx.page}
	tx.page = nil // Take the scratch buffer out of tx, because fn may read another list.
	defer func() { tx.page = memory.Buf }()
	for taken := int64(0); taken < n; {
		index := from + uint64(taken)
		memory.Reset()
		page := tx.listPageAt(db, key, version, index, &memory)
		tx.opts.Work.Spend(work.Compute(len(page)))
		before, skip := taken, int(index%PageElements)
		for rest := page; len(rest) > 0 && taken < n; skip-- {
			size, width := binary.Uvarint(rest)
			value := rest[width : width+int(max(size, 1)-1)]
			if rest = rest[width+len(value):]; skip > 0 {
				continue
			}
			if size == 0 {
				return
			}
			if taken++; !fn(value) {
				return
			}
		}
		if taken == before {
			break
		}
	}
}

// listPageAt returns the page (a cached group of consecutive list elements) that contains the element at index. The page is
// copied into the given arena. The result is empty if the page isn't available.
func (tx *Tx) listPageAt(db DB, key []byte, version, index uint64, into *arena.Arena) []byte {
	var name [headSize]byte
	binary.BigEndian.PutUint64(name[:], index)
	element := tx.subKey(db, key, version, SubMember, name[:])
	if len(element) > pageBytes/2 || !isElement(element) {
		return nil
	}
	pageKey := appendPageKey(element[:0], element)
	c := tx.store.rowCache
	n := tx.ns.cacheID(xxhash.Sum64(pageKey), pageKey)
	found := c.Get(n, pageKey, into)
	if found.Hit || !c.RecordAndCheckMiss(n) {
		return found.Value
	}
	pageKey = bytes.Clone(pageKey) // Copy the key, because the scan in appendPage reuses the scratch buffer that holds it.
	into.Buf = tx.appendPage(into.Buf, db, key, version, index&^(PageElements-1))
	c.Fill(n, pageKey, rowcache.Read{Value: into.Buf, Meta: memberMeta(into.Buf, true), Kind: rowcache.ElementRow, Seq: found.Seq})
	return into.Buf
}

// appendPage scans the elements of the page that begins at index first, and encodes them into page, which must be
// empty. The result is empty if the elements are too large, or if a row's name is malformed. The latter is
// corruption, which the caller's own scan will report.
func (tx *Tx) appendPage(page []byte, db DB, key []byte, version, first uint64) []byte {
	b := Bounds{From: binary.BigEndian.AppendUint64(nil, first), To: binary.BigEndian.AppendUint64(nil, first+PageElements)}
	var next byte
	for name, value := range tx.SubRows(db, key, version, SubMember, b) {
		if len(name) != headSize || len(page)+len(value) > pageBytes {
			return page[:0]
		}
		for ; next < name[headSize-1]%PageElements; next++ {
			page = append(page, 0)
		}
		page, next = append(binary.AppendUvarint(page, uint64(len(value))+1), value...), next+1
	}
	return page
}

// invalidateListPages invalidates the cached groups of list elements (pages) that contain any of the changed rows.
func (s *Store) invalidateListPages(rows []cachedRow) {
	var last []byte
	for i := range rows {
		key := rows[i].key
		if !rows[i].element || samePage(key, last) {
			continue
		}
		last, s.applier.pageKey = key, appendPageKey(s.applier.pageKey[:0], key)
		s.rowCache.Drop(rows[i].ns.cacheID(xxhash.Sum64(s.applier.pageKey), s.applier.pageKey))
	}
}

func samePage(a, b []byte) bool {
	end := len(a) - 1
	return len(a) == len(b) && a[end]^b[end] < PageElements && bytes.Equal(a[:end], b[:end])
}
