package datatype

import (
	"encoding/binary"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
)

// Stream is a stream that one command has opened. Read and modify it, and then call Save. Each entry is a row named by
// its ID, even in a small stream. So XADD only writes the entry's row and the key's short metadata row. An empty stream
// remains a key.
type Stream struct {
	collection
	StreamInfo
	firstDeleted   bool // First was deleted: Save looks for the next one
	entriesChanged bool // entries have changed, which WATCH sees
}

// StreamInfo is a stream's metadata. It is stored in the key row as nine uvarints in the order of the fields, two for
// each ID.
type StreamInfo struct {
	Last       StreamID // The highest ID ever assigned.
	First      StreamID // of the first entry; 0-0 when there is none
	MaxDeleted StreamID // the highest id that XDEL has deleted
	Added      uint64   // entries ever added
	Groups     uint64   // consumer groups
	nextGroup  uint64   // The number of the next group. Numbers are never reused.
}

func (i *StreamInfo) fields() [9]*uint64 {
	return [...]*uint64{&i.Last.MS, &i.Last.Seq, &i.First.MS, &i.First.Seq, &i.MaxDeleted.MS, &i.MaxDeleted.Seq, &i.Added, &i.Groups, &i.nextGroup}
}

// readNumbers decodes b into fields. b must consist of exactly one uvarint per field.
func readNumbers(b []byte, fields ...*uint64) error {
	for _, f := range fields {
		n, width := binary.Uvarint(b)
		if width <= 0 || width > 1 && b[width-1] == 0 {
			return errCorrupt
		}
		*f, b = n, b[width:]
	}
	if len(b) > 0 {
		return errCorrupt
	}
	return nil
}

func appendNumbers(dst []byte, fields ...*uint64) []byte {
	for _, f := range fields {
		dst = binary.AppendUvarint(dst, *f)
	}
	return dst
}

func readStreamInfo(b []byte) (i StreamInfo, err error) {
	f := i.fields()
	err = readNumbers(b, f[:]...)
	return i, err
}

// Stream opens the stream at key, an empty one when nothing is there.
func (s Space) Stream(key []byte) (st Stream, err error) {
	err = st.open(&s, key, store.TypeStream)
	if err != nil || st.row.Version == 0 {
		return st, err
	}
	if !st.row.Spread {
		check(errCorrupt)
	}
	st.StreamInfo, err = readStreamInfo(st.row.Data)
	check(err)
	return st, nil
}

// KeyExists reports whether the stream's key exists.
func (s *Stream) KeyExists() bool { return s.row.Spread }

// Create makes the stream, if it isn't there, without entries.
func (s *Stream) Create() {
	if !s.row.Spread {
		s.startMultiRow()
		s.row.Groups, s.entriesChanged = 0, true
	}
}

// Save writes the key row if something has changed.
func (s *Stream) Save() {
	if s.firstDeleted {
		s.firstDeleted = false
		from := s.First
		s.First = StreamID{}
		s.eachRow(from, s.Last, false, func(id StreamID, _ []byte) bool {
			s.First = id
			return false
		})
	}
	if !s.changed {
		return
	}
	f := s.fields()
	s.Buf.edit = appendNumbers(s.Buf.edit[:0], f[:]...)
	s.row.Data = s.Buf.edit
	s.notifyBeforeWrite(s.DB, s.key, false)
	if s.entriesChanged {
		s.Tx.Put(s.DB, s.key, s.row)
	} else {
		s.Tx.PutWithoutNotify(s.DB, s.key, s.row)
	}
	s.changed, s.entriesChanged = false, false
}

// NextID returns the ID for an entry that is added at nowMS, or false if all IDs are used up.
func (s *Stream) NextID(nowMS int64) (StreamID, bool) {
	if ms := uint64(max(nowMS, 0)); ms > s.Last.MS {
		return StreamID{MS: ms}, true
	}
	return s.Last.Next()
}

// Append adds an entry. id must be greater than s.Last. fields alternates between field names and values.
func (s *Stream) Append(id StreamID, fields [][]byte) {
	s.Create()
	size := binary.MaxVarintLen64
	for _, f := range fields {
		size += chunkSize(len(f))
	}
	s.Tx.ChargeBuffer(size)
	b := binary.AppendUvarint(s.Buf.edit[:0], uint64(len(fields)))
	for _, f := range fields {
		b = appendChunk(b, f)
	}
	s.Buf.edit = b
	s.add(id, b)
}

// add writes the row of a new last entry. The stream must exist.
func (s *Stream) add(id StreamID, row []byte) {
	s.putSubRow(store.SubEntry, s.entryRowName(id), row, 0)
	if s.row.Count++; s.row.Count == 1 {
		s.First = id
	}
	s.Last = id
	s.Added++
	s.changed, s.entriesChanged = true, true
}

func (s *Stream) entryRowName(id StreamID) []byte {
	s.Buf.name = id.appendBigEndian(s.Buf.name[:0])
	return s.Buf.name
}

// Fields iterates over a stream entry, alternating between field names and values.
type Fields struct {
	left int
	p    []byte
}

// readFields validates an entry's row: the number of strings as a uvarint, and then each string with a length prefix.
func readFields(b []byte) (Fields, error) {
	n, width := binary.Uvarint(b)
	if width <= 0 || width > 1 && b[width-1] == 0 || n > uint64(len(b)-width) || n%2 != 0 || n == 0 {
		return Fields{}, errCorrupt
	}
	for p, at, i := b[width:], 0, uint64(0); ; i++ {
		if i == n {
			if at != len(p) {
				return Fields{}, errCorrupt
			}
			return Fields{int(n), p}, nil
		}
		var err error
		if _, at, err = readChunk(p, at); err != nil {
			return Fields{}, err
		}
	}
}

// Len is how many strings are left.
func (f *Fields) Len() int { return f.left }

// Next returns the next string.
func (f *Fields) Next() []byte {
	chunk, at, _ := readChunk(f.p, 0) // readFields has validated the data.
	f.p = f.p[at:]
	f.left--
	return chunk
}

func (s *Stream) fieldsOf(value []byte) Fields {
	f, err := readFields(value)
	check(err)
	store.WorkBudget(s.Tx).Spend(time.Duration(f.Len()) * work.CachedRow) // One row can hold any number of fields.
	return f
}

// inRange reports whether id is between the stream's first entry and its last ID. If it isn't, the entry can't exist and
// needn't be looked up.
func (s *Stream) inRange(id StreamID) bool {
	return s.row.Count > 0 && !id.Less(s.First) && !s.Last.Less(id)
}

// Has reports whether there is an entry of that id.
func (s *Stream) Has(id StreamID) bool {
	_, ok := s.entrySize(id)
	return ok
}

func (s *Stream) entrySize(id StreamID) (int, bool) {
	if !s.inRange(id) {
		return 0, false
	}
	return store.SubRowSize(s.Tx, s.DB, s.key, s.row.Version, store.SubEntry, s.entryRowName(id))
}

func (s *Stream) entry(id StreamID) ([]byte, bool) {
	if !s.inRange(id) {
		return nil, false
	}
	return s.getSubRow(store.SubEntry, s.entryRowName(id))
}

// Get returns the fields of an entry, valid until the stream is changed.
func (s *Stream) Get(id StreamID) (Fields, bool) {
	value, ok := s.entry(id)
	if !ok {
		return Fields{}, false
	}
	return s.fieldsOf(value), true
}

// Each calls fn for the entries in the inclusive range [from, to], until fn returns false. The fields are only valid
// during the call, and fn must not change entries.
func (s *Stream) Each(from, to StreamID, reverse bool, fn func(id StreamID, f Fields) bool) {
	s.eachRow(from, to, reverse, func(id StreamID, value []byte) bool { return fn(id, s.fieldsOf(value)) })
}

// pointLookupsMax is the number of entries that a forward read looks up by ID before it starts a scan, which costs as much as
// dozens of lookups in memory. The readers of a busy stream mostly want a recent entry with the next sequence number.
const pointLookupsMax = 16

// peek returns an entry's row if it is recent enough to be in memory.
func (s *Stream) peek(id StreamID) ([]byte, bool) {
	return s.Tx.PeekSubRow(s.DB, s.key, s.row.Version, store.SubEntry, s.entryRowName(id))
}

// HasAfter reports whether there is an entry with a higher ID.
func (s *Stream) HasAfter(id StreamID) (found bool) {
	if !id.Less(s.Last) {
		return false
	}
	if _, found = s.peek(s.Last); !found {
		from, _ := id.Next()
		s.eachRow(from, s.Last, false, func(StreamID, []byte) bool {
			found = true
			return false
		})
	}
	return found
}

// CountFrom counts the entries with a higher ID than id, or with a lower one if before is set. It scans them, unless id is
// outside the stream.
func (s *Stream) CountFrom(id StreamID, before bool) (count int64) {
	from, to, all := id, s.Last, id.Less(s.First)
	if before {
		from, to, all = s.First, id, s.Last.Less(id)
	}
	if all {
		return s.Len()
	}
	s.eachRow(from, to, false, func(entry StreamID, _ []byte) bool {
		if entry != id {
			count++
		}
		return true
	})
	return count
}

func (s *Stream) eachRow(from, to StreamID, reverse bool, fn func(id StreamID, value []byte) bool) {
	if from.Less(s.First) {
		from = s.First // Skip the tombstones of trimmed entries.
	}
	if s.Last.Less(to) {
		to = s.Last
	}
	if s.row.Count == 0 || to.Less(from) {
		return
	}
	for i := 0; i < pointLookupsMax && !reverse; i++ {
		value, ok := s.peek(from)
		if !ok {
			break
		}
		if !fn(from, value) || from == to {
			return
		}
		from, _ = from.Next()
	}
	s.Buf.from = from.appendBigEndian(s.Buf.from[:0])
	s.Buf.to = append(to.appendBigEndian(s.Buf.to[:0]), 0)
	b := store.Bounds{From: s.Buf.from, To: s.Buf.to, Reverse: reverse}
	if to == s.Last { // The cached range then includes later entries.
		b.To = nil
	}
	for name, value := range s.Tx.SubRows(s.DB, s.key, s.row.Version, store.SubEntry, b) {
		if len(name) != streamIDSize {
			check(errCorrupt)
		}
		if !fn(streamIDOf(name), value) {
			return
		}
	}
}

// LastEntryID returns the id of the last entry.
func (s *Stream) LastEntryID() (top StreamID, ok bool) {
	s.eachRow(StreamID{}, MaxStreamID, true, func(id StreamID, _ []byte) bool {
		top, ok = id, true
		return false
	})
	return top, ok
}

// Delete removes an entry and reports whether it was there.
func (s *Stream) Delete(id StreamID) bool {
	ok := s.remove(id)
	if ok && s.MaxDeleted.Less(id) {
		s.MaxDeleted = id
	}
	return ok
}

// remove is like Delete, but leaves MaxDeleted unchanged, as trimming does.
func (s *Stream) remove(id StreamID) bool {
	size, ok := s.entrySize(id)
	if !ok {
		return false
	}
	s.deleteSubRow(store.SubEntry, s.entryRowName(id), streamIDSize+uint64(size))
	s.row.Count--
	s.entriesChanged = true
	s.firstDeleted = s.firstDeleted || id == s.First
	return true
}

// SetID updates the stream's metadata, as XSETID does. A nil added or a zero deleted leaves that field unchanged.
func (s *Stream) SetID(last StreamID, added *uint64, deleted StreamID) {
	s.Last = last
	if added != nil {
		s.Added = *added
	}
	if !deleted.IsZero() {
		s.MaxDeleted = deleted
	}
	s.changed = true
}
