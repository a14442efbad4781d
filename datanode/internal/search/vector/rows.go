package vector

import (
	"encoding/binary"
	"math"

	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/internal/search/vector/rabitq"
)

// rowKind is the first byte of a row's name. An id or a big-endian number of 8 bytes follows.
type rowKind byte

const (
	stateRow     rowKind = 'a' // Number 0: the state.
	originRow    rowKind = 'b' // Number 0: the point that centroids are relative to, as float32s. It exists from the first split.
	codesRow     rowKind = 'c' // By tail.codes: a partition's centroid, and its entries.
	directoryRow rowKind = 'd' // By page: the centroids of consecutive partitions.
	journalRow   rowKind = 'j' // By table.NewNumber: the id of a vector that was added or removed.
	locationRow  rowKind = 'l' // By id: the partition that has the vector's entry.
	surveyRow    rowKind = 's' // Number 0: Atoll 0.3's measurement in progress, which is deleted.
	tailRow      rowKind = 't' // By partition: its tail.
	tunerList    rowKind = 'u' // It has no rows. The node caches the field's tuners under its name.
	vectorRow    rowKind = 'v' // By id: the client's bytes, and a zero byte if the document has a further vector.
)

func rowName[N int | uint64](kind rowKind, number N) []byte {
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, 9), byte(kind)), uint64(number))
}

// vectorID is a document's number, and the position of a vector among those of the document. Both are big-endian.
type vectorID [idBytes]byte

const (
	idBytes       = 12
	locationBytes = 4
)

func newID(doc uint64, position int) (id vectorID) {
	binary.BigEndian.PutUint64(id[:], doc)
	binary.BigEndian.PutUint32(id[8:], uint32(position))
	return id
}

func (id vectorID) doc() uint64 { return binary.BigEndian.Uint64(id[:]) }

func (id vectorID) name(kind rowKind) []byte {
	return append(append(make([]byte, 0, 1+idBytes), byte(kind)), id[:]...)
}

func mustBeValid(valid bool, what string) {
	if !valid {
		table.Damaged(what + " of a vector field")
	}
}

// state is what Maintain knows about a field as a whole.
type state struct {
	journalStart uint64 // The journal has only tombstones before this number.
	partitions   int    // Partitions are numbered from 0, without gaps.
	vectors      int    // The sum of the partitions' sizes.
	due          []int  // The partitions that may need a split, a merge or a compaction.

	// Only Atoll 0.3 uses these, which may run in the same group: the changes since its last measurement of recall, and its result.
	changes  int
	measured [3]int
}

func (s *state) counts() []*int {
	return []*int{&s.partitions, &s.vectors, &s.changes, &s.measured[0], &s.measured[1], &s.measured[2]}
}

func (s *state) encode() []byte {
	b := appendNumber(nil, s.journalStart)
	for _, count := range s.counts() {
		b = appendCounts(b, *count)
	}
	return appendCounts(b, s.due...)
}

func decodeState(r decoder) (s state) {
	s.journalStart = r.number()
	for _, count := range s.counts() {
		*count = r.count()
	}
	for len(r) > 0 {
		s.due = append(s.due, r.count())
	}
	return s
}

// decoder is the unread part of a row of numbers and counts. A count is a uvarint. A number always has 8 bytes: most come from a
// counter that all tenants share, which must not affect one tenant's size.
type decoder []byte

func (r *decoder) number() uint64 {
	mustBeValid(len(*r) >= 8, "a number")
	x := binary.BigEndian.Uint64(*r)
	*r = (*r)[8:]
	return x
}

func (r *decoder) count() int {
	x, n := binary.Uvarint(*r)
	mustBeValid(n > 0 && x <= math.MaxInt32, "a count")
	*r = (*r)[n:]
	return int(x)
}

func appendNumber(dst []byte, x uint64) []byte { return binary.BigEndian.AppendUint64(dst, x) }

func appendCounts(dst []byte, counts ...int) []byte {
	for _, n := range counts {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	return dst
}

// view is a field's rows in one snapshot, for the duration of one call.
type view struct {
	Field
	state
	t table.Table

	// The other fields are set by prepare.
	rotation   rabitq.Rotation
	origin     []float32
	scratch    []float32 // Any method may overwrite it.
	target     target
	quantized  rabitq.Query
	candidates heap // A scan's documents to rerank, by a lower bound for their distance.
}

func (f Field) open(t table.Table) *view {
	v := &view{Field: f, t: t}
	if row, ok := t.Get(rowName(stateRow, 0)); ok {
		v.state = decodeState(row)
	}
	return v
}

// prepare must be called before any arithmetic.
func (v *view) prepare() {
	v.t.Meter.ChargeWorking(44 * v.width) // The rotation, and the target's other forms.
	v.rotation = rabitq.NewRotation(v.width, v.seed)
	v.origin, v.scratch, v.target.elements, v.target.point = v.newPoint(), v.newPoint(), v.newPoint(), v.newPoint()
	if row, ok := v.t.Get(rowName(originRow, 0)); ok {
		mustBeValid(len(row) == 4*v.width, "the origin")
		decodeFloat32s(v.origin, row)
	}
}

func (v *view) newPoint() []float32 {
	v.t.Meter.ChargeWorking(4 * v.width)
	return make([]float32, v.width)
}

// vector returns a stored vector or nil, and whether its document has a further one. The blob is valid until the next read.
func (v *view) vector(id vectorID) (blob []byte, more bool) {
	row, ok := v.t.Get(id.name(vectorRow))
	if !ok {
		return nil, false
	}
	return v.decodeVector(row)
}

func (v *view) decodeVector(row []byte) (blob []byte, more bool) {
	size := v.blobBytes()
	mustBeValid(len(row) == size || len(row) == size+1, "a vector")
	return row[:size], len(row) > size
}

func addToJournal(t table.Table, id vectorID) { t.Insert(rowName(journalRow, t.NewNumber()), id[:]) }

// journal yields the number and the id of each row of the journal.
func (v *view) journal(yield func(uint64, vectorID) bool) {
	for name, value := range v.t.Scan(rowName(journalRow, v.journalStart), []byte{byte(journalRow) + 1}) {
		mustBeValid(len(value) == idBytes, "the journal")
		if !yield(table.Number(name), vectorID(value)) {
			return
		}
	}
}

func (v *view) location(id vectorID) (partition int, ok bool) {
	row, ok := v.t.Get(id.name(locationRow))
	if !ok {
		return 0, false
	}
	mustBeValid(len(row) == locationBytes && binary.BigEndian.Uint32(row) < uint32(v.partitions), "a location")
	return int(binary.BigEndian.Uint32(row)), true
}

func encodeLocation(partition int) []byte {
	return binary.BigEndian.AppendUint32(nil, uint32(partition))
}
