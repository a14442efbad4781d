package store

import (
	"bytes"
	"unsafe"

	"github.com/atolldb/atoll/datanode/store/internal/cache/rowcache"
	"github.com/atolldb/atoll/datanode/store/internal/txn/arena"
	"github.com/cespare/xxhash/v2"
)

// rowSet is a set of rows, indexed by key. It is reused from one transaction to the next, so that a typical
// transaction, which touches only a few rows, doesn't allocate. Keys and values are stored in one arena.
type rowSet struct {
	rows  []txRow
	table []int32 // An open-addressing hash table of row indexes plus 1. It is used only from smallSet rows on.
	order writeOrder
	arena.Arena
	compaction arenaCompaction
	// packedReads has the indexes of the rows with large packed collections that were read and not yet unloaded (tx_packed.go).
	packedReads []int32
}

// txRow is a row that a transaction has read or written.
type txRow struct {
	hash   uint64
	key    []byte // Points into the arena.
	value  []byte // The current value, if loaded. It is nil if the row doesn't exist.
	loaded bool   // If false, value has not been read, and the transaction hasn't changed the row.
	exists bool
	dirty  bool
	quiet  bool // The change doesn't invalidate a WATCH on the key.
	// accessed is set while the row is listed in txAccess.rows.
	accessed bool
	indexed  bool        // The set's ordered index reflects the row.
	reusable bool        // The transaction owns the memory of value, up to its capacity, and may overwrite it (tx_edit.go).
	search   searchState // For the main row of a Redis key, whether the search indexes reflect it.
	cached   cachedState // For the main row of a Redis key, whether value is borrowed from the row cache.
	// versionSlot is set if the row is part of a large value that this transaction created, and may therefore be
	// committed early. It is that value's index in txSpill.versions plus 1, or else 0.
	versionSlot uint16
	old         rowcache.Meta // For the main row of a Redis key, its metadata before the transaction.
}

// memoryBytes returns the bytes that the row's key and current value take. A reusable value may grow to its capacity at any time.
func (p *txRow) memoryBytes() int {
	if p.reusable {
		return len(p.key) + cap(p.value)
	}
	return len(p.key) + len(p.value)
}

const (
	smallSet = 12
	rowsMax  = 4096
)

func (s *rowSet) reset() {
	s.Reset()
	s.compaction = arenaCompaction{}
	s.packedReads = s.packedReads[:0]
	s.order.reset()
	if cap(s.rows) > rowsMax {
		s.rows = nil
		s.table = nil
		s.packedReads = nil
	}
	if len(s.rows) >= smallSet {
		clear(s.table)
	}
	clear(s.rows) // Drop the references to large values.
	s.rows = s.rows[:0]
}

// encodeRow encodes r into the arena and returns the encoding. A large row gets its own buffer.
func (s *rowSet) encodeRow(r *Row) []byte {
	if len(r.Data) >= arena.LargeBytes {
		b := appendRow(s.LargeBuffer(len(r.Data)+rowHeaderMax), r)
		s.Size += len(b)
		return b
	}
	s.Reserve(len(r.Data) + rowHeaderMax)
	n := len(s.Buf)
	s.Buf = appendRow(s.Buf, r)
	s.Size += len(s.Buf) - n
	return s.Buf[n:len(s.Buf):len(s.Buf)]
}

func (s *rowSet) find(hash uint64, key []byte) *txRow {
	if len(s.rows) < smallSet {
		for i := range s.rows {
			if s.rows[i].hash == hash && bytes.Equal(s.rows[i].key, key) {
				return &s.rows[i]
			}
		}
		return nil
	}
	mask := uint64(len(s.table) - 1)
	for i := hash & mask; s.table[i] != 0; i = (i + 1) & mask {
		if p := &s.rows[s.table[i]-1]; p.hash == hash && bytes.Equal(p.key, key) {
			return p
		}
	}
	return nil
}

func (s *rowSet) findKey(key []byte) *txRow { return s.find(xxhash.Sum64(key), key) }

// indexOf returns the index of one of the set's rows. Unlike the pointer, it stays valid when rows are added.
func (s *rowSet) indexOf(p *txRow) int32 {
	return int32((uintptr(unsafe.Pointer(p)) - uintptr(unsafe.Pointer(&s.rows[0]))) / unsafe.Sizeof(*p))
}

// add appends a row whose key is not in the set yet. The returned pointer is valid until the next add.
func (s *rowSet) add(hash uint64, key []byte) *txRow {
	s.rows = append(s.rows, txRow{hash: hash, key: s.Copy(key)})
	n := len(s.rows)
	switch {
	case n < smallSet:
	case n == smallSet || 2*n > len(s.table):
		s.rehash(max(64, 4*n))
	default:
		s.addToHashTable(n - 1)
	}
	return &s.rows[n-1]
}

// deleteFunc removes the rows for which gone returns true. It invalidates all pointers to rows.
func (s *rowSet) deleteFunc(gone func(*txRow) bool) {
	s.order.reset()
	kept := s.rows[:0]
	for i := range s.rows {
		if p := &s.rows[i]; gone(p) {
			s.Size -= p.memoryBytes()
		} else {
			p.indexed = false
			kept = append(kept, *p)
		}
	}
	s.compaction.lastSize = min(s.compaction.lastSize, s.Size)
	clear(s.rows[len(kept):])
	s.rows = kept
	if len(kept) >= smallSet {
		s.rehash(len(s.table))
	}
}

func (s *rowSet) rehash(size int) {
	want := 64
	for want < size {
		want *= 2
	}
	if len(s.table) < want {
		s.table = make([]int32, want)
	} else {
		clear(s.table)
	}
	for i := range s.rows {
		s.addToHashTable(i)
	}
}

func (s *rowSet) addToHashTable(row int) {
	mask := uint64(len(s.table) - 1)
	i := s.rows[row].hash & mask
	for s.table[i] != 0 {
		i = (i + 1) & mask
	}
	s.table[i] = int32(row + 1)
}
