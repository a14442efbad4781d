package datatype

import (
	"encoding/binary"
	"iter"
	"math/bits"

	"github.com/atolldb/atoll/datanode/store"
)

// A Bloom filter is a BloomHeader and a byte array, which holds the bit arrays of all sub-filters, oldest first. A small
// filter has both in its key row. A larger one keeps only the header there, and its array is split into pieces like a
// long string.
//
// Redis' format scatters an item's bits over the whole newest sub-filter, so an add changes one piece for each hash
// function. The pieces are therefore much smaller than those of a string.

const (
	// bloomPieceMin is the smallest Row.Piece of a filter.
	bloomPieceMin = 6
	// bloomPiecesLog2 is the binary logarithm of the number of pieces above which a new filter gets larger pieces. That
	// keeps the number of rows in check for BF.LOADCHUNK, COPY and the row cache.
	bloomPiecesLog2 = 19
	// One command may test bloomProbesMax bits, and bloomProbesPerItem more for each item. Each row repeats the key, so
	// a test counts once more for every bloomProbeBytes of a piece.
	bloomProbesMax, bloomProbesPerItem, bloomProbeBytes = 1 << 24, 64, 2 << 10
)

// Bloom is a Bloom filter, opened for one command. Call Save after changing it.
type Bloom struct {
	pieces
	header BloomHeader // Nil if the key doesn't exist.
	inline []byte      // The byte array, unless the filter is spread.
	probes int64       // The number of bits that the command may still test.
}

// Open loads the filter at key into b, which must be zero. A missing key is no error: see Exists. The error is
// ErrWrongType.
func (b *Bloom) Open(s *Space, key []byte) error {
	if err := b.open(s, key, store.TypeBloom); err != nil || b.row.Data == nil && !b.row.Spread {
		return err
	}
	h, length := splitBloomRow(&b.row)
	if h.Filters() < 1 || h.Bytes() != length {
		check(errCorrupt)
	}
	b.header, b.inline, b.probes = h, b.row.Data[len(h):], bloomProbesMax
	return nil
}

// Create makes b a filter with the given header, in which no bit is set. Save then replaces whatever is at key. The
// header may be untrusted, and is copied. The errors are those of BloomHeader.Check, and ErrTooLongHere.
func (b *Bloom) Create(s *Space, key []byte, h BloomHeader, expireMS int64) error {
	if err := h.Check(); err != nil {
		return err
	}
	if err := s.mayGrow(&store.Row{}, h.Bytes()); err != nil {
		return err
	}
	b.create(s, key, h, expireMS)
	return nil
}

func (b *Bloom) create(s *Space, key []byte, h BloomHeader, expireMS int64) {
	*b = Bloom{pieces: pieces{s.fresh(key, store.TypeBloom)}, probes: bloomProbesMax}
	b.row.ExpireMS = expireMS
	b.resize(h)
}

// Exists reports whether b is a filter. If not, only Create may be called.
func (b *Bloom) Exists() bool { return b.header != nil }

// Header returns the filter's parameters. The result must not be modified, and is valid until the filter changes.
func (b *Bloom) Header() BloomHeader { return b.header }

// Len returns the size of all bit arrays, in bytes.
func (b *Bloom) Len() int64 {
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

// resize gives the filter the header h, and pads its byte array to match. It spreads a filter that outgrows its row.
func (b *Bloom) resize(h BloomHeader) {
	length, inline := h.Bytes(), b.inline
	if !b.row.Spread && length > int64(max(b.Limits.of(store.TypeHash).Bytes, len(b.key))) {
		b.startSpread()
		b.row.Piece = bloomPiece(b.key, length)
		b.write(0, inline)
	}
	size := len(h)
	if b.row.Spread {
		b.row.Length, inline = uint64(length), nil
	} else {
		size += int(length)
	}
	b.Tx.Hold(size)
	data := make([]byte, size)
	copy(data[copy(data, h):], inline)
	b.setData(data, len(h))
}

// setData replaces the data of the key row by a copy that may be modified. The header has headerSize bytes.
func (b *Bloom) setData(data []byte, headerSize int) {
	b.row.Data, b.header, b.inline = data, data[:headerSize:headerSize], data[headerSize:]
	b.editable, b.changed = true, true
}

// edit prepares the header, and the byte array of a filter that isn't spread, for a change in place.
func (b *Bloom) edit() {
	if !b.editable {
		b.Buf.part = append(b.Buf.part[:0], b.row.Data...) // Not Buf.edit, which pieces.write uses.
		b.setData(b.Buf.part, len(b.header))
	}
}

// Save writes the key row if the filter has changed. Otherwise it still invalidates WATCH and clients' caches, as
// every write command on a filter does in Redis.
func (b *Bloom) Save() {
	if b.changed {
		b.put(b.key, b.row)
	} else {
		b.Tx.Touch(b.DB, b.key)
	}
}

func (b *Bloom) spreadBytes() store.Pieces {
	return store.Pieces{Tx: b.Tx, DB: b.DB, Key: b.key, Version: b.row.Version, Piece: b.row.Piece}
}

// geometry returns the size in bytes of sub-filter i, the number of bits that it uses, and its number of hashes.
func (b *Bloom) geometry(i int) (size, used uint64, hashes uint32) {
	f := b.header.encoded(i)
	size, hashes = binary.LittleEndian.Uint64(f[:]), binary.LittleEndian.Uint32(f[subAtHashes:])
	if used = 8 * size; f[subAtLog2] != 0 {
		used = 1 << f[subAtLog2]
	}
	if used == 0 || used > 8*size || size > BloomBytesMax || hashes > BloomHashesMax {
		check(errCorrupt)
	}
	return size, used, hashes
}

// spend counts n tested bits, and panics with a store.Refusal if the command has tested too many.
func (b *Bloom) spend(n uint32) {
	if b.probes -= int64(n) * (1 + 1<<b.row.Piece/bloomProbeBytes); b.probes < 0 {
		panic(store.Refusal{Err: ErrBloomWork})
	}
}

// Has reports whether the item may have been added.
func (b *Bloom) Has(item []byte) bool { return b.has(hashItem(b.header.Options(), item)) }

// has tests the newest sub-filter first, because it holds the most items. It leaves a sub-filter at the first zero bit.
func (b *Bloom) has(h bloomHash) bool {
	b.probes += bloomProbesPerItem
	start, spread := uint64(b.Len()), b.spreadBytes()
	for i := b.header.Filters() - 1; i >= 0; i-- {
		size, used, hashes := b.geometry(i)
		start -= size
		set := uint32(0)
		for x := h.first; set < hashes; x, set = x+h.step, set+1 {
			bit := x % used
			var c byte
			if b.row.Spread {
				c = spread.Byte(start + bit/8)
			} else {
				c = b.inline[start+bit/8]
			}
			if c>>(bit%8)&1 == 0 {
				break
			}
		}
		if b.spend(set + 1); set == hashes {
			return true
		}
	}
	return false
}

// Add adds an item, and reports whether Has was false for it. If the newest sub-filter is full, Add first appends
// another. The errors are a BloomError and ErrTooLongHere, and leave the filter unchanged.
func (b *Bloom) Add(item []byte) (bool, error) {
	h := hashItem(b.header.Options(), item)
	if b.has(h) {
		return false, nil
	}
	if last := b.header.Filter(b.header.Filters() - 1); last.Items >= last.Capacity {
		next, err := b.header.next(last, b.header.Filters(), b.Len())
		if err == nil {
			err = b.mayGrow(&store.Row{}, b.Len()+int64(next.Bytes))
		}
		if err != nil {
			return false, err
		}
		b.edit()
		b.resize(b.header.Append(next))
	}
	b.edit()
	b.header.countItem()
	size, used, hashes := b.geometry(b.header.Filters() - 1)
	b.spend(hashes)
	start, spread := uint64(b.Len())-size, b.spreadBytes()
	for x := h.first; hashes > 0; x, hashes = x+h.step, hashes-1 {
		if bit := x % used; b.row.Spread {
			spread.Or(&b.row, start+bit/8, 1<<(bit%8))
		} else {
			b.inline[start+bit/8] |= 1 << (bit % 8)
		}
	}
	return true, nil
}

// Bits yields the bytes [from, to) of the filter's bit arrays, which follow each other, oldest first. Each slice is
// only valid for one iteration.
func (b *Bloom) Bits(from, to int64) iter.Seq[[]byte] {
	row := b.row
	row.Data = b.inline
	return b.Parts(b.key, &row, from, to)
}

// SetBits overwrites bytes of the bit arrays, starting at offset from. They must end within Len.
func (b *Bloom) SetBits(from int64, data []byte) {
	if b.row.Spread {
		b.write(from, data)
		b.changed = true
		return
	}
	b.edit()
	copy(b.inline[from:], data)
}

// Remaining returns the number of bytes from offset to the end of the sub-filter that contains it, or 0 if none does.
func (b *Bloom) Remaining(offset int64) int64 {
	end := int64(0)
	for i := range b.header.Filters() {
		if end += int64(b.header.Filter(i).Bytes); offset >= 0 && offset < end {
			return end - offset
		}
	}
	return 0
}

// copyBloom returns the key row of a copy of the spread filter at from, and writes its pieces under the key to in db.
// They are as large as that key needs. row is the key row of from.
func (s Space) copyBloom(from []byte, row *store.Row, db store.DB, to []byte) store.Row {
	target := s
	target.DB = db
	var b Bloom
	b.create(&target, to, row.Data, row.ExpireMS)
	// Collect whole pieces, so that each is written once.
	size := 1 << bloomPiece(to, int64(row.Length))
	s.Tx.Use(2 * size)
	piece, at := make([]byte, 0, 2*size), int64(0)
	for part := range s.Parts(from, row, 0, int64(row.Length)) {
		if piece = append(piece, part...); len(piece) >= size || at+int64(len(piece)) == b.Len() {
			b.SetBits(at, piece)
			piece, at = piece[:0], at+int64(len(piece))
		}
	}
	return b.row
}

// BloomGrowth returns an upper bound on the bytes that adding items to the filter in row will store, for the quota
// check. A sub-filter that they may create counts with its full size, although its pieces are stored only when needed.
func BloomGrowth(row *store.Row, items int) int64 {
	h, length := splitBloomRow(row)
	if h.Filters() < 1 {
		return 0
	}
	pieceBytes := indexSize + int64(1)<<row.Piece
	unstored := (length>>row.Piece+1)*pieceBytes - int64(row.Bytes)
	var more int64
	if row.Spread {
		more = min(unstored, int64(items)*int64(h.Filter(h.Filters()-1).Hashes)*pieceBytes)
	}
	return more + h.scaling(items)
}

// scaling returns the bytes of the sub-filters that adding items may create.
func (h BloomHeader) scaling(items int) (more int64) {
	n, size := h.Filters(), h.Bytes()
	f := h.Filter(n - 1)
	for left := int64(items) - int64(f.Capacity-min(f.Items, f.Capacity)); left > 0; left, n = left-int64(f.Capacity), n+1 {
		var err error
		if f, err = h.next(f, n, size); err != nil {
			break
		}
		size += int64(f.Bytes)
		more += storedBloomBytes(int64(f.Bytes)) + subFilterSize
	}
	return more
}

// Growth returns an upper bound on the bytes that a new filter with this header takes once all its pieces are stored.
// That includes the sub-filters that adding items may create.
func (h BloomHeader) Growth(items int) int64 {
	return int64(len(h)) + storedBloomBytes(h.Bytes()) + h.scaling(items)
}

// storedBloomBytes returns the most that length bytes of a filter count towards the quota, with the names of pieces.
func storedBloomBytes(length int64) int64 { return length + (length>>bloomPieceMin+1)*indexSize }

// BloomPadding returns an upper bound on the bytes that SetBits stores in addition to n bytes of data: the names of
// pieces, and the zeros at the start of the first. row is the filter's key row.
func BloomPadding(row *store.Row, n int) int64 {
	if !row.Spread {
		return 0
	}
	return int64(n>>row.Piece+2)*indexSize + 1<<row.Piece
}
