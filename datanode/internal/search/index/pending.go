package index

import (
	"bytes"
	"iter"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/store"
)

// Pending updates.
//
// The simple way is to update all indexes of a key in the transaction that changes it. But backfills add a key to one index at a
// time, so its rows can be far more than one transaction may hold, and the key could then never be deleted or overwritten. So a write
// to an existing key updates the indexes in order for as long as their rows fit, and leaves a marker that names the indexes
// that it has not updated. The job does the rest in steps (pending_job.go). A deletion leaves more to the job, because no query waits
// for it. A new key gets no marker: if its rows don't fit, it is refused.
//
// What must hold:
//
//   - A receipt always lists exactly the rows that its key has in that index. So any later update can continue from any step.
//   - A marker belongs to its key's lock. A write to a marked key begins with the first index again, and replaces or deletes the marker.
//   - A query never uses the rows of a marked key. If the key is no longer a document, they are hidden like those of an expired
//     key. Otherwise the index counts as being built, and the query waits.

// marker says that some indexes don't reflect a key's value yet.
type marker struct {
	key     []byte
	indexes []uint64 // Their ids, in ascending order. No other index may gain the key, because of SKIPINITIALSCAN.
	stamp   uint64   // Differs for each write to the key.
}

// markersOf returns the list of a database's markers.
func markersOf(rows store.IndexRows, m *search.Meter) table.Table {
	return table.New(rows, m).Sub(store.PendingPrefix)
}

// markerName uses the hash that also selects the key's lock, so two keys with the same name have the same lock.
func markerName(key []byte) []byte { return table.Name(xxhash.Sum64(key)) }

func decodeMarker(d decoder) (m marker) {
	for range d.int() {
		m.indexes = append(m.indexes, d.fixed())
	}
	m.stamp = d.fixed()
	m.key = d
	return m
}

// readMarker returns the marker with a key's name. After a collision, it is that of another key.
func readMarker(rows store.IndexRows, key []byte) (m marker, found bool) {
	if !rows.MayHavePending() {
		return m, false
	}
	value, found := markersOf(rows, writeMeter(rows)).Get(markerName(key))
	if found {
		m = decodeMarker(bytes.Clone(value))
	}
	return m, found
}

func (m marker) write(rows store.IndexRows) {
	value := appendInt(nil, len(m.indexes))
	for _, id := range m.indexes {
		value = appendFixed(value, id)
	}
	value = appendFixed(value, m.stamp)
	markersOf(rows, writeMeter(rows)).Set(markerName(m.key), append(value, m.key...))
}

func (m marker) delete(rows store.IndexRows) {
	markersOf(rows, writeMeter(rows)).Set(markerName(m.key), nil)
}

// isPendingIn reports whether the index has yet to be updated.
func (m marker) isPendingIn(ix *Index) bool {
	_, found := slices.BinarySearch(m.indexes, ix.ID)
	return found
}

// coveringIDs returns the ids of the indexes whose prefixes cover the key.
func (c catalog) coveringIDs(key []byte) (ids []uint64) {
	for _, ix := range c {
		if ix.Def.Covers(key) {
			ids = append(ids, ix.ID)
		}
	}
	return ids
}

// Update implements store.Catalog.
func (c catalog) Update(rows store.IndexRows, key []byte, isNew bool) {
	old, found := readMarker(rows, key)
	marked := found && bytes.Equal(old.key, key)
	collides := found && !marked
	mode := updateAlways
	switch {
	case isNew && !marked:
		mode = updateNew
	case !collides && rows.MayDefer():
		mode = updateIfFits
	}
	for i, ix := range c {
		if ix.Def.Covers(key) && !ix.update(rows, key, mode) {
			marker{key: key, indexes: c[i:].coveringIDs(key), stamp: rows.NewNumber()}.write(rows)
			return
		}
	}
	if marked {
		old.delete(rows)
	}
}

// mark makes a key pending in the index, if that is possible.
func (ix *Index) mark(rows store.IndexRows, key []byte) (ok bool) {
	old, found := readMarker(rows, key)
	if !rows.MayDefer() || found && !bytes.Equal(old.key, key) {
		return false
	}
	m := marker{key: key, indexes: old.indexes, stamp: rows.NewNumber()}
	if i, isPending := slices.BinarySearch(m.indexes, ix.ID); !isPending {
		m.indexes = slices.Insert(m.indexes, i, ix.ID)
	}
	m.write(rows)
	return true
}

// pendingKeys yields the keys of a snapshot that are pending in the index.
func (ix *Index) pendingKeys(rows store.IndexRows, meter *search.Meter) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		list := cachedList(markersOf(rows, meter), storeValue)
		for _, offset := range list.Entries {
			meter.Spend(1)
			m := decodeMarker(list.load(offset))
			if m.isPendingIn(ix) && !yield(m.key) {
				return
			}
		}
	}
}
