package store

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// Type identifies the Redis data type of a value. The store only looks at a type's layout, so it needs no change for a
// new type that has one of the existing layouts.
type Type = keytype.Type

// Aliases that earlier releases exported. A new type gets no alias here: package keytype lists all types.
const (
	TypeNone   = keytype.None
	TypeString = keytype.String
	TypeHash   = keytype.Hash
	TypeZSet   = keytype.ZSet
	TypeList   = keytype.List
	TypeSet    = keytype.Set
	TypeStream = keytype.Stream
	TypeJSON   = keytype.JSON
	TypeBloom  = keytype.Bloom

	TypesEnd = keytype.End // Not a type: one more than the highest type.
)

// Row is the decoded main row of a Redis key, called its key row. A small value is stored inline, in Data. If Spread is
// set, the value is stored in separate rows, called sub rows, whose keys contain Version. A collection has one or more
// sub rows per member, and a byte array has one per piece. Package datatype maintains Data, the counts and sizes, and
// the expiry times of hash fields.
type Row struct {
	Type     Type
	Spread   bool
	ExpireMS int64  // When the key expires, in Unix milliseconds, or 0 for never.
	NextMS   int64  // Hashes: when the next field expires, in Unix milliseconds, or 0 if no field has an expiry.
	LastMS   int64  // Hashes in which every field has an expiry: when the last field, and thus the hash, expires. Otherwise 0.
	Data     []byte // The value if Spread isn't set. Otherwise the metadata of a stream or a Bloom filter, or the gaps of a list.
	Version  uint64 // If Spread: the version in the keys of the sub rows.
	Count    uint64 // If Spread: the number of members.
	Bytes    uint64 // If Spread: the sum of SubSize over all sub rows, or for a Bloom filter FullSizeBytes (see IsChargedFullSize).
	Head     uint64 // Lists, if Spread: the index of the first element.
	Length   uint64 // Byte arrays, if Spread: the length in bytes.
	Piece    uint8  // Byte arrays, if Spread: each sub row holds up to 1<<Piece bytes.
	Groups   uint64 // Streams: the part of Bytes that belongs to consumer groups.
	Timed    uint64 // Hashes, if Spread: the number of fields that have an expiry.
}

// The value of a key row consists of the following parts. Numbers of 8 bytes are big-endian.
//
//  1. A tag byte with the type and the flags below.
//  2. With tagExpiry: ExpireMS (8 bytes).
//  3. With tagTimed, which marks a hash with expiring fields: NextMS (8 bytes), and LastMS-NextMS+1 (varint), which is
//     0 if some fields never expire.
//  4. Without tagSpread: Data, which ends the value.
//  5. With tagSpread: Version (8 bytes), Count and Bytes (varints), and a part that depends on the layout. A list has
//     Head (8 bytes) and Data (see format_list.go). A byte array has Piece (1 byte) and Length (varint), and a Bloom
//     filter then has Data. A stream, which always has tagSpread, has Groups (varint) and Data. A hash with tagTimed has
//     Timed (varint).
const (
	tagType   = 0x0f
	tagSpread = 0x10
	tagExpiry = 0x20
	tagTimed  = 0x40
	tagKnown  = tagType | tagSpread | tagExpiry | tagTimed

	rowHeaderMax = 1 + 8 + 8 + binary.MaxVarintLen64 // Maximum size of the parts before Data in an inline value.
	// Size of Row.Head, and of the index in the key of a list element or string piece.
	headSize = 8
)

// This fails to compile if the highest type doesn't fit into the tag byte.
const _ = tagType - (keytype.End - 1)

func appendRow(b []byte, r *Row) []byte {
	tag := byte(r.Type)
	if r.Spread {
		tag |= tagSpread
	}
	if r.ExpireMS != 0 {
		tag |= tagExpiry
	}
	if r.NextMS != 0 {
		tag |= tagTimed
	}
	b = append(b, tag)
	if r.ExpireMS != 0 {
		b = binary.BigEndian.AppendUint64(b, uint64(r.ExpireMS))
	}
	if r.NextMS != 0 {
		b = r.appendFieldExpiries(b)
	}
	if !r.Spread {
		return append(b, r.Data...)
	}
	b = binary.BigEndian.AppendUint64(b, r.Version)
	b = binary.AppendUvarint(b, r.Count)
	b = binary.AppendUvarint(b, r.Bytes)
	switch r.Type.Layout() {
	case keytype.Bytes:
		b = binary.AppendUvarint(append(b, r.Piece), r.Length)
	case keytype.HeaderAndBytes:
		b = append(binary.AppendUvarint(append(b, r.Piece), r.Length), r.Data...)
	case keytype.Sequence:
		b = append(binary.BigEndian.AppendUint64(b, r.Head), r.Data...)
	case keytype.Entries:
		b = append(binary.AppendUvarint(b, r.Groups), r.Data...)
	case keytype.TimedMembers:
		if r.NextMS != 0 {
			b = binary.AppendUvarint(b, r.Timed)
		}
	}
	return b
}

func (r *Row) appendFieldExpiries(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(r.NextMS))
	if r.LastMS == 0 {
		return append(b, 0)
	}
	return binary.AppendUvarint(b, uint64(r.LastMS-r.NextMS)+1)
}

// readFieldExpiries decodes the field expiry times written by appendFieldExpiries, and returns the remaining bytes.
func (r *Row) readFieldExpiries(b []byte) ([]byte, error) {
	if len(b) < 8 || r.Type.Layout() != keytype.TimedMembers {
		return nil, fmt.Errorf("%w: a key row of type %d lacks the expiry times of its fields", ErrDamage, r.Type)
	}
	r.NextMS = int64(binary.BigEndian.Uint64(b))
	after, n := binary.Uvarint(b[8:])
	if after > 0 {
		r.LastMS = r.NextMS + int64(after-1)
	}
	if n <= 0 || r.NextMS <= 0 || r.LastMS < 0 {
		return nil, fmt.Errorf("%w: a key row has invalid expiry times for its fields", ErrDamage)
	}
	return b[8+n:], nil
}

// decodeRow decodes the value of a key row. The result's Data aliases v.
func decodeRow(v []byte) (r Row, err error) {
	err = r.decode(v)
	return r, err
}

// decode is like decodeRow, but fills in r, which must be zero. Commands use it because copying a Row costs more than
// decoding one. It has a fast path for the common row without flags.
func (r *Row) decode(v []byte) error {
	if len(v) > 0 && v[0]-1 < tagType {
		r.Type = Type(v[0])
		r.Data = v[1:]
		return nil
	}
	return r.decodeFlagged(v)
}

// mustDecode is like decode, but panics with a Damage on error. It is for use inside a transaction.
func (r *Row) mustDecode(v []byte) {
	if err := r.decode(v); err != nil {
		panic(Damage{err})
	}
}

func (r *Row) decodeFlagged(v []byte) error {
	if len(v) == 0 || v[0]&^byte(tagKnown) != 0 || v[0]&tagType == 0 {
		return fmt.Errorf("%w: a key row has an unknown type tag", ErrDamage)
	}
	r.Type = Type(v[0] & tagType)
	r.Spread = v[0]&tagSpread != 0
	b := v[1:]
	if v[0]&tagExpiry != 0 {
		if len(b) < 8 {
			return fmt.Errorf("%w: a key row is truncated", ErrDamage)
		}
		r.ExpireMS = int64(binary.BigEndian.Uint64(b))
		b = b[8:]
	}
	if v[0]&tagTimed != 0 {
		var err error
		b, err = r.readFieldExpiries(b)
		if err != nil {
			return err
		}
	}
	if !r.Spread {
		r.Data = b
		return nil
	}
	if len(b) < 10 {
		return fmt.Errorf("%w: a key row is truncated", ErrDamage)
	}
	r.Version = binary.BigEndian.Uint64(b)
	b = b[8:]
	var n int
	r.Count, n = binary.Uvarint(b)
	if n <= 0 {
		return fmt.Errorf("%w: a key row is truncated", ErrDamage)
	}
	b = b[n:]
	r.Bytes, n = binary.Uvarint(b)
	if n <= 0 {
		return fmt.Errorf("%w: a key row is truncated", ErrDamage)
	}
	b = b[n:]
	if r.Type.IsByteArray() {
		return r.readPieceLayout(b)
	}
	layout := r.Type.Layout()
	if layout == keytype.Sequence {
		return r.readListLayout(b)
	}
	if layout == keytype.Entries {
		r.Groups, n = binary.Uvarint(b)
		if n <= 0 || r.Groups > r.Bytes {
			return fmt.Errorf("%w: a stream's key row has an invalid size for its consumer groups", ErrDamage)
		}
		r.Data = b[n:]
		return nil
	}
	if r.NextMS != 0 {
		r.Timed, n = binary.Uvarint(b)
		if n <= 0 || r.Timed == 0 || r.Timed > r.Count {
			return fmt.Errorf("%w: a hash's key row has an invalid number of expiring fields", ErrDamage)
		}
		b = b[n:]
	}
	if len(b) > 0 {
		return fmt.Errorf("%w: a key row has an invalid length", ErrDamage)
	}
	return nil
}

// pieceMax is the highest valid value of Row.Piece.
const pieceMax = 20

// readPieceLayout decodes the last fields in the key row of a spread byte array: r.Piece, r.Length, and the metadata of a
// Bloom filter.
func (r *Row) readPieceLayout(b []byte) error {
	if len(b) > 1 {
		var n int
		r.Piece = b[0]
		r.Length, n = binary.Uvarint(b[1:])
		if n > 0 && r.Piece <= pieceMax && r.Length <= math.MaxInt64 {
			if r.Type.Layout() == keytype.HeaderAndBytes {
				r.Data = b[1+n:]
				return nil
			}
			if n == len(b)-1 {
				return nil
			}
		}
	}
	return fmt.Errorf("%w: the key row of a large string or byte array lacks its length", ErrDamage)
}

// expired reports whether the key, or every field of a hash, has expired at now, in Unix milliseconds.
func (r *Row) expired(now int64) bool { return r.expiryState(now) != Live }

func (r *Row) expiryState(now int64) State {
	switch {
	case r.ExpireMS != 0 && r.ExpireMS <= now:
		return Expired
	case r.LastMS != 0 && r.LastMS <= now:
		return Emptied
	}
	return Live
}

// nextExpiry returns the next time at which the key or one of its hash fields expires, or 0 for never. The expiry index lists
// the key under this time, so that the background deletion finds it.
func (r *Row) nextExpiry() int64 { return earliest(r.ExpireMS, r.NextMS) }

// earliest returns the earlier of two times, where 0 means never.
func earliest(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// SubSize returns the number of bytes that one part of a large value, such as a hash field, adds to Row.Bytes.
func SubSize(name, value []byte) uint64 { return uint64(len(name) + len(value)) }

// FullSizeBytes returns the sum of SubSize that a spread byte array has if all its pieces are stored in full.
func (r *Row) FullSizeBytes() uint64 { return r.Length + (r.Length+1<<r.Piece-1)>>r.Piece*headSize }

// IsChargedFullSize reports whether the row is that of a spread Bloom filter that counts with its full size, although it stores a
// piece only once one of its bits is set. Setting bits then needs no further quota.
func (r *Row) IsChargedFullSize() bool {
	return r.Type == TypeBloom && r.Spread && r.Bytes == r.FullSizeBytes()
}

// FormatOfValue returns the lowest format version of the cluster at which every node reads a value as it is stored, and what
// messages call such values.
func FormatOfValue(r *Row) (format uint64, plural string) {
	switch {
	case r.Type == TypeList && r.Spread && len(r.Data) > 0:
		return feature.ListGaps.Format(), "lists with gaps between their elements"
	case r.IsChargedFullSize() && r.Count<<r.Piece < r.Length:
		return feature.BloomReservation.Format(), "Bloom filters that count with their full size"
	}
	return r.Type.MinFormatVersion(), r.Type.Info().Plural
}
