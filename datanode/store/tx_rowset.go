package store

import (
	"bytes"

	"github.com/atolldb/atoll/datanode/store/internal/arena"
	"github.com/atolldb/atoll/datanode/store/internal/rowcache"
)

// rowSet is a small set of rows by key, made for reuse: a run of a few commands touches a few rows, and
// none of them should cost an allocation. Keys and values live in one arena.
type rowSet struct {
	rows  []txRow
	table []int32 // open addressing over hashes; entries are row number + 1; used from smallSet rows on
	arena.Arena
}

// txRow is one row that a run has read or written.
type txRow struct {
	hash        uint64
	key         []byte // in the arena
	value       []byte // now, if known; nil if deleted or absent
	loaded      bool   // value is; else the row is there as it was before the run
	exists      bool
	dirty       bool
	quiet       bool          // who watches the key sees no change
	versionSlot uint16        // the number of the version that the run has made and the row is under, from 1 on; 0: none
	old         rowcache.Meta // key rows: before the run
}

const (
	smallSet = 12
	rowsMax  = 4096
)

func (s *rowSet) reset() {
	s.Reset()
	if cap(s.rows) > rowsMax {
		s.rows, s.table = nil, nil
	}
	if len(s.rows) >= smallSet {
		clear(s.table)
	}
	clear(s.rows) // lets go of large values
	s.rows = s.rows[:0]
}

// encodeRow is keep for a row that is still to be encoded.
func (s *rowSet) encodeRow(r *Row) []byte {
	if len(r.Data) >= arena.LargeBytes {
		b := appendRow(make([]byte, 0, len(r.Data)+rowHeaderMax), r)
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

// add appends a row that find has not found. The pointer is valid until the next add.
func (s *rowSet) add(hash uint64, key []byte) *txRow {
	s.rows = append(s.rows, txRow{hash: hash, key: s.Copy(key)})
	n := len(s.rows)
	switch {
	case n < smallSet:
	case n == smallSet || 2*n > len(s.table):
		s.rehash(max(64, 4*n))
	default:
		s.insert(n - 1)
	}
	return &s.rows[n-1]
}

// deleteFunc drops the rows that are gone for the run. No pointer to a row holds after it.
func (s *rowSet) deleteFunc(gone func(*txRow) bool) {
	kept := s.rows[:0]
	for i := range s.rows {
		if p := &s.rows[i]; gone(p) {
			s.Size -= len(p.key) + len(p.value)
		} else {
			kept = append(kept, *p)
		}
	}
	clear(s.rows[len(kept):])
	if s.rows = kept; len(kept) >= smallSet {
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
		s.insert(i)
	}
}

func (s *rowSet) insert(row int) {
	mask := uint64(len(s.table) - 1)
	i := s.rows[row].hash & mask
	for s.table[i] != 0 {
		i = (i + 1) & mask
	}
	s.table[i] = int32(row + 1)
}
