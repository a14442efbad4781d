package datatype

import (
	"iter"
	"math/bits"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/feature"
)

// A Bloom filter is a BloomHeader and a byte array, which holds the bit arrays of all sub-filters, oldest first. A small
// filter has both in its key row. A larger one keeps only the header there, and its array is split into pieces like a
// long string.
//
// Redis' format scatters an item's bits over the whole newest sub-filter, so an add changes one piece for each hash
// function. The pieces are therefore much smaller than those of a string. Pieces below 64 bytes are no faster, because
// the fixed cost of a row dominates, and they take more space.

const (
	// bloomPieceMin is the smallest Row.Piece of a filter.
	bloomPieceMin = 6
	// bloomPiecesLog2 is the binary logarithm of the number of pieces above which a new filter gets larger pieces. That
	// keeps the number of rows in check for BF.LOADCHUNK, COPY and the row cache.
	bloomPiecesLog2 = 19
)

// Bloom is a Bloom filter, opened for one command. Call Save after changing it.
type Bloom struct {
	pieces
	header BloomHeader // Nil if the key doesn't exist.
	inline []byte      // The byte array, unless the filter is spread.
	probes int64       // The number of bits that the command may still test.
	// The filter counts with its full size (store.Row.IsChargedFullSize). One from before feature.BloomReservation doesn't, so that
	// an upgrade doesn't change a namespace's usage.
	reserves bool
}

// Open loads the filter at key into b, which must be zero. A missing key is no error: see Exists. The error is
// ErrWrongType.
func (b *Bloom) Open(s *Space, key []byte) error {
	if err := b.open(s, key, store.TypeBloom); err != nil || b.row.Data == nil && !b.row.Spread {
		return err
	}
	h, length := splitBloomRow(&b.row)
	if h.FilterCount() < 1 || h.BitArrayBytes() != length {
		check(errCorrupt)
	}
	b.header, b.inline, b.probes = h, b.row.Data[len(h):], bloomProbesMax
	b.reserves = feature.BloomReservation.EnabledAt(s.Format) && (!b.row.Spread || b.row.IsChargedFullSize())
	return nil
}

// Create makes b a filter with the given header, in which no bit is set. Save then replaces whatever is at key. The
// header may be untrusted, and is copied. The errors are those of BloomHeader.Check, and ErrTooLongHere.
func (b *Bloom) Create(s *Space, key []byte, h BloomHeader, expireMS int64) error {
	if err := h.Check(); err != nil {
		return err
	}
	if err := s.checkStringGrowth(&store.Row{}, h.BitArrayBytes()); err != nil {
		return err
	}
	b.create(s, key, h, expireMS)
	return nil
}

func (b *Bloom) create(s *Space, key []byte, h BloomHeader, expireMS int64) {
	*b = Bloom{pieces: pieces{s.newCollection(key, store.TypeBloom)}, probes: bloomProbesMax, reserves: feature.BloomReservation.EnabledAt(s.Format)}
	b.row.ExpireMS = expireMS
	b.resize(h)
}

// Exists reports whether b is a filter. If not, only Create may be called.
func (b *Bloom) Exists() bool { return b.header != nil }

// Header returns the filter's parameters. The result must not be modified, and is valid until the filter changes.
func (b *Bloom) Header() BloomHeader { return b.header }

// BitArrayBytes returns the size of all bit arrays, in bytes.
func (b *Bloom) BitArrayBytes() int64 {
	if b.row.Spread {
		return int64(b.row.Length)
	}
	return int64(len(b.inline))
}

// bloomPiece returns the Row.Piece for a filter of length bytes at key. A piece is at least as long as the key, which
// its row repeats.
func bloomPiece(key []byte, length int64) uint8 {
	return uint8(max(bloomPieceMin, bits.Len64(uint64(length-1))-bloomPiecesLog2, bits.Len(uint(min(max(len(key), 1), NameMax)-1))))
}

// resize gives the filter the header h, and pads its byte array to match. It spreads a filter whose array is
// larger than a packed hash may be, and longer than the key.
func (b *Bloom) resize(h BloomHeader) {
	length, inline := h.BitArrayBytes(), b.inline
	if !b.row.Spread && length > int64(max(b.Limits.forType(store.TypeHash).Bytes, len(b.key))) {
		b.startMultiRow()
		b.row.Piece = bloomPiece(b.key, length)
		b.write(0, inline)
	}
	size := len(h)
	if b.row.Spread {
		b.row.Length, inline = uint64(length), nil
	} else {
		size += int(length)
	}
	b.Tx.ChargeBuffer(size)
	data := make([]byte, size)
	copy(data[copy(data, h):], inline)
	b.setData(data, len(h))
}

// setData replaces the data of the key row by a copy that may be modified. The header has headerSize bytes.
func (b *Bloom) setData(data []byte, headerSize int) {
	b.row.Data, b.header, b.inline = data, data[:headerSize:headerSize], data[headerSize:]
	b.editable, b.changed = true, true
}

// beginEdit prepares the header, and the byte array of a filter that isn't spread, for a change in place.
func (b *Bloom) beginEdit() {
	if !b.editable {
		b.Buf.part = append(b.Buf.part[:0], b.row.Data...)
		b.setData(b.Buf.part, len(b.header))
	}
}

// Save writes the key row if the filter has changed. Otherwise it still invalidates WATCH and clients' caches, as
// every write command on a filter does in Redis.
func (b *Bloom) Save() {
	if b.changed {
		b.put(b.key, b.keyRow())
	} else {
		b.Tx.SignalModifiedKey(b.DB, b.key)
	}
}

// keyRow returns the key row to store.
func (b *Bloom) keyRow() store.Row {
	if b.reserves && b.row.Spread {
		b.row.Bytes = b.row.FullSizeBytes()
	}
	return b.row
}

// Bits yields the bytes [from, to) of the filter's bit arrays, which follow each other, oldest first. Each slice is
// only valid for one iteration.
func (b *Bloom) Bits(from, to int64) iter.Seq[[]byte] {
	row := b.row
	row.Data = b.inline
	return b.StringParts(b.key, &row, from, to)
}

// SetBits overwrites bytes of the bit arrays, starting at offset from. They must end within Len.
func (b *Bloom) SetBits(from int64, data []byte) {
	if b.row.Spread {
		b.write(from, data)
		b.changed = true
		return
	}
	b.beginEdit()
	copy(b.inline[from:], data)
}

// BytesLeftInSubFilter returns the number of bytes from offset to the end of the sub-filter that contains it, or 0 if none does.
func (b *Bloom) BytesLeftInSubFilter(offset int64) int64 {
	end := int64(0)
	for i := range b.header.FilterCount() {
		if end += int64(b.header.Filter(i).Bytes); offset >= 0 && offset < end {
			return end - offset
		}
	}
	return 0
}

// copyBloom returns the key row of a copy of the spread filter at from, and writes its pieces under the key to in db.
// They are as large as that key needs. row is the key row of from.
func (s Space) copyBloom(from []byte, row store.Row, db store.DB, to []byte) store.Row {
	if row.Piece >= bloomPiece(to, 1) {
		return s.copyRows(from, row, db, to)
	}
	target := s
	target.DB = db
	var b Bloom
	b.create(&target, to, row.Data, row.ExpireMS)
	// Collect whole pieces, so that each is written once.
	size := 1 << bloomPiece(to, int64(row.Length))
	s.Tx.ChargeWorking(2 * size)
	piece, at := make([]byte, 0, 2*size), int64(0)
	for part := range s.StringParts(from, &row, 0, int64(row.Length)) {
		if piece = append(piece, part...); len(piece) >= size || at+int64(len(piece)) == b.BitArrayBytes() {
			b.SetBits(at, piece)
			piece, at = piece[:0], at+int64(len(piece))
		}
	}
	return b.keyRow()
}

func bloomCopyPadding(row store.Row, to []byte) int64 {
	if row.Piece >= bloomPiece(to, 1) {
		return 0
	}
	return max(0, storedBloomBytes(int64(row.Length))-int64(row.Bytes))
}
