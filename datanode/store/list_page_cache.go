package store

import (
	"bytes"
	"encoding/binary"

	"github.com/atolldb/atoll/datanode/store/internal/arena"
	"github.com/atolldb/atoll/datanode/store/internal/rowcache"
	"github.com/cespare/xxhash/v2"
)

// A page is the elements of a list that lie side by side, packed into one value of the row cache. It is on no disk.
//
// A walk costs some 100 ns for each row, in Pebble's merging of levels above all, and a page costs one look-up. It holds all elements whose indexes differ only in
// the last bits, so a push or a pop spoils the page at its end, and leaves the others. Apply drops the page of each element that it changes (apply_caches.go).
//
// A run that holds the list's stripe and writes nothing makes a page that has been missed since its last change. So the end of a busy queue is walked, and pushes
// nothing out of the cache. Elements asks for no page behind one that isn't made, so a new range gets its pages one read after the other.
//
// The value is the place of the first element in the page (1 byte), and then each element behind its length (varint). An empty value says that
// these elements make no page.

const (
	// PageElements are in a page, whose first index is a multiple of that.
	PageElements = 32
	pageBytes    = 16 << 10 // at most
	// pageMark follows the index of a page's first element in its key. No row of a list has so long a name.
	pageMark = 0xff
)

// appendPageKey appends the key of the page that an element is in.
func appendPageKey(dst, element []byte) []byte {
	dst = append(dst, element...)
	dst[len(dst)-1] &^= PageElements - 1
	return append(dst, pageMark)
}

// Paged reports whether the run may read a list by pages. Such a run writes nothing.
func (tx *Tx) Paged(db DB, key []byte) bool {
	return !tx.writes() && !tx.purged && tx.snapshot == nil && tx.Holds(HashKey(db.i, key))
}

// Elements calls fn with up to n elements of a list from an index on, as far as pages have them, until it returns false. The caller walks over the rest.
// A value is good for one call.
func (tx *Tx) Elements(db DB, key []byte, version, from uint64, n int64, fn func(value []byte) bool) {
	if !tx.Paged(db, key) {
		return
	}
	memory := arena.Arena{Buf: tx.page}
	tx.page = nil // fn may read another list
	defer func() { tx.page = memory.Buf }()
	for taken := int64(0); taken < n; {
		index := from + uint64(taken)
		memory.Reset()
		page := tx.pageOf(db, key, version, index, &memory)
		if len(page) == 0 || index%PageElements < uint64(page[0]) {
			break
		}
		before, skip := taken, int(index%PageElements)-int(page[0])
		for rest := page[1:]; len(rest) > 0 && taken < n; skip-- {
			size, width := binary.Uvarint(rest)
			value := rest[width : width+int(size)]
			if rest = rest[width+int(size):]; skip > 0 {
				continue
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

// pageOf returns the page of an element in the arena of into; nothing where it has none.
func (tx *Tx) pageOf(db DB, key []byte, version, index uint64, into *arena.Arena) []byte {
	var name [headSize]byte
	binary.BigEndian.PutUint64(name[:], index)
	element := tx.subKey(db, key, version, SubMember, name[:])
	if len(element) > pageBytes/2 || !isElement(element) {
		return nil
	}
	pageKey := appendPageKey(element[:0], element)
	c := tx.store.rowCache
	n := c.ID(xxhash.Sum64(pageKey), pageKey)
	found := c.Get(n, pageKey, into)
	if found.Hit || !c.MissedBefore(n) {
		return found.Value
	}
	pageKey = bytes.Clone(pageKey) // the walk needs the scratch
	into.Buf = tx.appendPage(into.Buf, db, key, version, index&^(PageElements-1))
	c.Fill(n, pageKey, rowcache.Read{Value: into.Buf, Meta: memberMeta(into.Buf, true), Kind: rowcache.ElementRow, Seq: found.Seq})
	return into.Buf
}

// appendPage appends the page that begins at an index to an empty slice. It appends nothing where the elements are too long, or where one is missing
// between others: the caller's own walk reports that damage.
func (tx *Tx) appendPage(page []byte, db DB, key []byte, version, first uint64) []byte {
	b := Bounds{From: binary.BigEndian.AppendUint64(nil, first), To: binary.BigEndian.AppendUint64(nil, first+PageElements)}
	var next byte
	for name, value := range tx.Subs(db, key, version, SubMember, b) {
		if len(name) != headSize || len(page)+len(value) > pageBytes {
			return page[:0]
		}
		place := name[headSize-1] % PageElements
		if len(page) == 0 {
			page = append(page, place)
		} else if place != next {
			return page[:0]
		}
		page, next = append(binary.AppendUvarint(page, uint64(len(value))), value...), place+1
	}
	return page
}

// dropPages has the row cache forget the pages of the elements among rows that were applied.
func (s *Store) dropPages(rows []cachedRow) {
	var last []byte
	for i := range rows {
		key := rows[i].key
		if !rows[i].element || samePage(key, last) {
			continue
		}
		last, s.applier.pageKey = key, appendPageKey(s.applier.pageKey[:0], key)
		s.rowCache.Drop(s.rowCache.ID(xxhash.Sum64(s.applier.pageKey), s.applier.pageKey))
	}
}

func samePage(a, b []byte) bool {
	end := len(a) - 1
	return len(a) == len(b) && a[end]^b[end] < PageElements && bytes.Equal(a[:end], b[:end])
}
