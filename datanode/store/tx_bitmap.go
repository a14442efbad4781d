package store

import (
	"encoding/binary"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/cespare/xxhash/v2"
)

// A Bloom filter reads and sets scattered bits of a spread byte array. With GetSubRow and PutSubRow, every access would leave
// one or two copies of a piece in the transaction's memory. TestBit and SetBit keep only the pieces that have changed,
// and each of them once. Their parameter row is the array's key row, and bit 0 is the lowest bit of the first byte.

// locateBit returns the key of the row that holds a bit, the key's hash, and the index of the bit's byte in the row.
func (tx *Tx) locateBit(db DB, key []byte, row *Row, bit uint64) (rowKey []byte, hash uint64, index int) {
	tx.key = binary.BigEndian.AppendUint64(appendSubPrefix(tx.key[:0], db.ks.prefix, kindMember, key, row.Version), bit/8>>row.Piece)
	return tx.key, xxhash.Sum64(tx.key), int(bit / 8 & (1<<row.Piece - 1))
}

// isSet reports whether a bit is 1, given its piece and the index of its byte. A piece may be short or missing.
func isSet(piece []byte, index int, bit uint64) bool {
	return index < len(piece) && piece[index]>>(bit%8)&1 != 0
}

// TestBit reports whether a bit is 1.
func (tx *Tx) TestBit(db DB, key []byte, row *Row, bit uint64) bool {
	k, hash, i := tx.locateBit(db, key, row, bit)
	if p := tx.others.find(hash, k); p != nil {
		return isSet(p.value, i, bit)
	}
	piece, _ := tx.readMember(hash, k, false)
	set := isSet(piece, i, bit)
	tx.others.FreeLast(piece)
	return set
}

// SetBit sets a bit to 1, which must lie within row.Length. It updates row.Count and row.Bytes, and the caller must write
// the key row afterwards.
//
// A piece that the transaction has already written is changed in place. It must not come from PutMemberNoCopy, and results
// of GetSubRow for it become invalid.
func (tx *Tx) SetBit(db DB, key []byte, row *Row, bit uint64) {
	k, hash, i := tx.locateBit(db, key, row, bit)
	p := tx.others.find(hash, k)
	if p == nil {
		piece, exists := tx.readMember(hash, k, false)
		if isSet(piece, i, bit) {
			tx.others.FreeLast(piece)
			return
		}
		tx.chargeMemory(len(k))
		p = tx.others.add(hash, k)
		p.value = piece
		p.exists = exists
	}
	first := !p.dirty
	if first {
		tx.opts.Work.Spend(work.WrittenRow + work.Copy(len(p.value)))
		if len(tx.reader.spans) > 0 {
			tx.reader.splitTombstoneSpans(k)
		}
		tx.others.markChanged(p)
		p.dirty = true
	}
	if i >= len(p.value) {
		tx.padPiece(p, row, bit/8-uint64(i))
	}
	p.value[i] |= 1 << (bit % 8)
	if first && len(tx.spill.versions) > 0 {
		tx.trackAndMaybeSpill(p, db, key, row.Version)
	}
}

// padPiece extends the piece p, which starts at the given offset, to the full size of a piece or to the end of the array.
func (tx *Tx) padPiece(p *txRow, row *Row, offset uint64) {
	size := int(min(1<<row.Piece, row.Length-offset))
	padded, reusable := tx.editableValue(&tx.others, p, size, size)
	if !p.exists {
		row.Count++
		row.Bytes += headSize
	}
	row.Bytes += uint64(size - len(p.value))
	tx.others.markChanged(p)
	p.value = padded
	p.exists = true
	p.reusable = reusable
}
