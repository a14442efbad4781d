package datatype

import (
	"cmp"
	"encoding/binary"
	"iter"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
)

// A long string is split into pieces with a row each, so that reading or changing a range only costs that range. A
// piece's row is named by its number, 8 bytes in big endian. A row may be short or missing, which stands for zero
// bytes, so a sparse bitmap only takes space for what was set. The key row holds the string's length and the piece
// size.

// zeros are what StringParts yields where nothing is written.
var zeros [4 << 10]byte

// fewPieces is the number of pieces up to which point lookups are cheaper than opening an iterator.
const fewPieces = 8

// StringLen returns the length of a string, given its key's row.
func StringLen(row *store.Row) int64 {
	if row.Spread {
		return int64(row.Length)
	}
	return int64(len(row.Data))
}

// Padding returns an upper bound on the zero bytes that are stored when a string grows to length by writes to the given
// number of bit fields. A short string stores all padding. A long string is split into fixed-size pieces, and only the
// pieces that contain a field are stored.
func Padding(key []byte, row *store.Row, length, fields int64) int64 {
	more := max(0, length-StringLen(row))
	if length <= defaultString || len(key) > defaultSpreadKeyMax {
		return more
	}
	return min(length, fields<<defaultPiece)
}

// StringParts yields the bytes [from, to) of the string at key in order, up to its end. row is its key row. Each slice is
// only valid for one iteration, and only until the transaction's next write.
func (s Space) StringParts(key []byte, row *store.Row, from, to int64) iter.Seq[[]byte] {
	return func(yield func(part []byte) bool) {
		to = min(to, StringLen(row))
		if from >= to {
			return
		}
		if !row.Spread {
			yield(row.Data[from:to])
			return
		}
		store.WorkBudget(s.Tx).Spend(work.Copy(int(to - from))) // Missing pieces cost no read, but are yielded as zeros.
		size := int64(1) << row.Piece
		first, end := from>>row.Piece, (to-1)>>row.Piece+1
		if end-first <= fewPieces {
			for i := first; i < end; i++ {
				piece, _ := s.Tx.GetPiece(s.DB, key, row.Version, s.pieceName(i))
				if from = yieldPiece(piece, i*size, from, to, yield); from < 0 {
					return
				}
			}
		} else {
			if first, from = s.yieldBufferedPieces(key, row, first, from, to, yield); from < 0 {
				return
			}
			b := store.Bounds{From: binary.BigEndian.AppendUint64(nil, uint64(first)), To: binary.BigEndian.AppendUint64(nil, uint64(end))}
			for name, piece := range s.Tx.SubRows(s.DB, key, row.Version, store.SubMember, b) {
				if len(name) != indexSize || int64(len(piece)) > size {
					check(errCorrupt)
				}
				if from = yieldPiece(piece, int64(binary.BigEndian.Uint64(name))*size, from, to, yield); from < 0 {
					return
				}
			}
		}
		yieldZeros(from, to, yield)
	}
}

// yieldBufferedPieces yields the bytes [from, to) of a string, beginning with piece first, as long as the pieces are in a write buffer. It
// returns the next piece, and the offset as yieldPiece does. All pieces of a bitmap that keeps changing are there, and an iterator would
// also step over the old copy of each piece in every recent sstable.
func (s *Space) yieldBufferedPieces(key []byte, row *store.Row, first, from, to int64, yield func([]byte) bool) (next, reached int64) {
	for next = first; from >= 0 && next<<row.Piece < to; next++ {
		// Yield any zeros before the piece first, because a consumer that writes would invalidate the piece.
		if from = yieldZeros(from, next<<row.Piece, yield); from < 0 {
			break
		}
		piece, ok := s.Tx.PeekSubRow(s.DB, key, row.Version, store.SubMember, s.pieceName(next))
		if !ok {
			break
		}
		if len(piece) > 1<<row.Piece {
			check(errCorrupt)
		}
		store.WorkBudget(s.Tx).Spend(work.Copy(len(piece)))
		from = yieldPiece(piece, next<<row.Piece, from, to, yield)
	}
	return next, from
}

// yieldPiece yields the zeros between from and a piece that starts at offset at, and then the piece's bytes in [from,
// to). It returns the offset reached, or a negative number if the consumer has stopped.
func yieldPiece(piece []byte, at, from, to int64, yield func([]byte) bool) int64 {
	if from = yieldZeros(from, min(at, to), yield); from < 0 || from >= to || from-at >= int64(len(piece)) {
		return from
	}
	part := piece[from-at : min(int64(len(piece)), to-at)]
	if !yield(part) {
		return -1
	}
	return from + int64(len(part))
}

func yieldZeros(from, to int64, yield func([]byte) bool) int64 {
	for from < to {
		n := min(to-from, int64(len(zeros)))
		if !yield(zeros[:n]) {
			return -1
		}
		from += n
	}
	return from
}

// joinPieces reads a string that is split over several rows into one new slice.
func (s Space) joinPieces(key []byte, row *store.Row) []byte {
	s.Tx.AddSize(int(row.Length))
	b := make([]byte, 0, row.Length)
	for part := range s.StringParts(key, row, 0, int64(row.Length)) {
		b = append(b, part...)
	}
	return b
}

func (s Space) pieceName(i int64) []byte {
	s.Buf.name = binary.BigEndian.AppendUint64(s.Buf.name[:0], uint64(i))
	return s.Buf.name
}

// needsPieces reports whether a string of that length is split into pieces. Each piece's row repeats the key, so a string
// with a long key stays whole.
func (s *Space) needsPieces(key []byte, length int64, limit int) bool {
	return length > int64(limit) && len(key) <= max(keyMin, 1<<s.Limits.stringLimit().Piece/4)
}

const keyMin = 64

// defaultSpreadKeyMax is the length of the longest key whose string is split into pieces under DefaultLimits.
const defaultSpreadKeyMax = 1 << defaultPiece / 4

// pieces is a long string that is being changed.
type pieces struct{ collection }

func (s Space) openPieces(key []byte, row store.Row) pieces {
	p := pieces{collection{Space: s, key: key, row: row}}
	if !row.Spread {
		p.row.Type, p.row.Piece = cmp.Or(row.Type, store.TypeString), s.Limits.stringLimit().Piece
		p.startMultiRow()
	}
	return p
}

// setPieces writes a long byte array of type t as fixed-size pieces with a row each. If lent is set, value isn't copied.
func (s Space) setPieces(key []byte, t store.Type, value []byte, expireMS int64, lent bool) {
	p := s.openPieces(key, store.Row{Type: t, ExpireMS: expireMS})
	p.row.Length = uint64(len(value))
	for size := 1 << p.row.Piece; len(value) > 0; p.row.Count++ {
		piece := value[:min(size, len(value))]
		if name := s.pieceName(int64(p.row.Count)); lent {
			s.Tx.PutMemberNoCopy(s.DB, key, p.row.Version, name, piece)
		} else {
			s.Tx.PutSubRow(s.DB, key, p.row.Version, store.SubMember, name, piece)
		}
		p.row.Bytes += indexSize + uint64(len(piece))
		value = value[len(piece):]
	}
	s.put(key, p.row)
}

// overwriteStringRange writes data into the string at key at offset from, and returns the new length. It zero-pads the string as
// needed, and keeps its expiry.
func (s Space) overwriteStringRange(key []byte, row store.Row, from int64, data []byte) int64 {
	end := max(StringLen(&row), from+int64(len(data)))
	if !row.Spread && !s.needsPieces(key, end, s.Limits.stringLimit().Bytes) {
		if row.Type == store.TypeNone {
			s.putStringKeepTTL(key, row, nil)
		}
		copy(s.Tx.EditData(s.DB, key, int(end))[from:], data)
		return end
	}
	p := s.openPieces(key, row)
	if !row.Spread {
		p.write(0, row.Data)
	}
	p.write(from, data)
	if p.changed || p.row.Length != uint64(end) {
		p.row.Length = uint64(end)
		s.put(key, p.row)
	} else {
		s.Tx.SignalModifiedKey(s.DB, key) // Zeros in a missing piece write no row.
	}
	return end
}

// write updates the pieces that data overlaps. It doesn't create a piece that would only hold zeros.
func (p *pieces) write(from int64, data []byte) {
	for size := int64(1) << p.row.Piece; len(data) > 0; {
		i, at := from>>p.row.Piece, int(from&(size-1))
		part := data[:min(int(size)-at, len(data))]
		data, from = data[len(part):], from+int64(len(part))
		name := p.pieceName(i)
		var was uint64
		if len(part) == int(size) {
			was, _ = p.subRowSize(name)
		} else if old, ok := p.Tx.GetPiece(p.DB, p.key, p.row.Version, name); ok {
			was = store.SubSize(name, old)
		}
		if was == 0 {
			if allZero(part) {
				continue
			}
			p.row.Count++
		}
		if len(part) == int(size) {
			p.putSubRow(store.SubMember, name, part, was)
		} else if now := indexSize + uint64(p.Tx.WritePiece(p.DB, p.key, &p.row, name, at, part)); now != was {
			p.row.Bytes, p.changed = p.row.Bytes+now-was, true
		}
	}
}

func allZero(b []byte) bool {
	for len(b) > 0 {
		n := min(len(b), len(zeros))
		if string(b[:n]) != string(zeros[:n]) {
			return false
		}
		b = b[n:]
	}
	return true
}
