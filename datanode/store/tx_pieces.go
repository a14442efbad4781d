package store

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

// A Bloom filter reads and changes single bytes in many pieces of a byte array. With GetSub and PutSub, every access
// would leave one or two copies of the piece in the transaction's memory. The methods in this file keep only the pieces
// that have changed, and each of them once.

// Pieces gives access to single bytes of a spread byte array.
type Pieces struct {
	Tx      *Tx
	DB      DB
	Key     []byte
	Version uint64
	Piece   uint8 // A piece has up to 1<<Piece bytes.
}

// rowKey returns the key of the row that holds the byte at offset, the key's hash, and the byte's index in the row.
func (a *Pieces) rowKey(offset uint64) (key []byte, hash uint64, index int) {
	tx := a.Tx
	tx.key = binary.BigEndian.AppendUint64(appendSubPrefix(tx.key[:0], a.DB.ks.prefix, kindMember, a.Key, a.Version), offset>>a.Piece)
	return tx.key, xxhash.Sum64(tx.key), int(offset & (1<<a.Piece - 1))
}

// Byte returns the byte at offset, which is 0 if its piece is missing or short.
func (a *Pieces) Byte(offset uint64) byte {
	key, hash, i := a.rowKey(offset)
	rows := &a.Tx.others
	var piece []byte
	if p := rows.find(hash, key); p != nil {
		piece = p.value
	} else {
		piece, _ = a.Tx.readMember(hash, key, false)
		defer rows.Drop(piece)
	}
	if i >= len(piece) {
		return 0
	}
	return piece[i]
}

// Or sets the bits of mask in the byte at offset. It pads the piece to its full size, or to the end of the array, and
// updates Count and Bytes of row, which is the array's key row. The caller must write that row afterwards.
//
// A piece that the transaction has already written is changed in place. It must not come from LendMember, and results
// of GetSub for it become invalid.
func (a *Pieces) Or(row *Row, offset uint64, mask byte) {
	key, hash, i := a.rowKey(offset)
	tx := a.Tx
	p := tx.others.find(hash, key)
	fresh := p == nil
	if fresh {
		piece, exists := tx.readMember(hash, key, false)
		if i < len(piece) && piece[i]&mask == mask {
			tx.others.Drop(piece)
			return
		}
		if len(tx.reader.spans) > 0 {
			tx.reader.splitTombstoneSpans(key)
		}
		tx.charge(len(key))
		p = tx.others.add(hash, key)
		p.value, p.exists = piece, exists
	}
	if !p.exists {
		row.Count++
		row.Bytes += headSize
	}
	if i >= len(p.value) {
		size := int(min(1<<a.Piece, row.Length-(offset-uint64(i))))
		tx.reserve(size)
		row.Bytes += uint64(size - len(p.value))
		padded := tx.others.Zeros(size)
		copy(padded, p.value)
		p.value = padded
	}
	p.value[i] |= mask
	p.exists, p.dirty = true, true
	if fresh && len(tx.spill.versions) > 0 {
		tx.trackSpillable(p, a.DB, a.Key, a.Version)
	}
}
