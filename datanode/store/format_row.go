package store

import (
	"encoding/binary"
	"fmt"
	"math"
)

// Type is the tag of a value's type. Tags are part of the format and append-only.
type Type uint8

// The types.
const (
	TypeNone   Type = 0
	TypeString Type = 1
	TypeHash   Type = 2
	TypeZSet   Type = 3
	TypeList   Type = 4
	TypeSet    Type = 5
	TypeStream Type = 6

	TypesEnd = TypeStream + 1 // no type
)

// Row is the value of a key. A spread collection keeps its members in sub rows, named by Version, and a spread string its pieces.
type Row struct {
	Type     Type
	Spread   bool
	ExpireMS int64  // Unix milliseconds; 0: none
	NextMS   int64  // a hash: when the next of its fields runs out, in Unix milliseconds; 0: none does. Datatype keeps it, and LastMS
	LastMS   int64  // a hash whose fields all run out: when the last one does, and the hash with it; else 0
	Data     []byte // not Spread: the string, or the packed form; of a stream what it knows of itself. Datatype owns it
	Version  uint64 // Spread: names the sub rows
	Count    uint64 // Spread: members; datatype keeps it
	Bytes    uint64 // Spread: sum of SubSize of all sub rows; datatype keeps it
	Head     uint64 // a spread list: the index of its first element; datatype keeps it
	Length   uint64 // a spread string: its bytes; datatype keeps it
	Piece    uint8  // a spread string: each of its rows has up to 1<<Piece bytes of it
	Groups   uint64 // a stream: the part of Bytes that its consumer groups take; datatype keeps it
	Timed    uint64 // a spread hash: how many of its fields run out; datatype keeps it
}

// A key row's value is a tag byte (type, flags), the expiry if there is one (8, big endian), then the
// data, or of a spread value version (8), count and bytes (varints), and of a list head (8, big endian), and of a string
// piece (1) and length (varint). A stream is always spread, and has the bytes of its groups (varint) and its data behind these.
//
// A hash with fields that run out says so in its tag. It has, behind the expiry, when the next one does (8, big endian)
// and how long after that, and 1 ms more, all have (varint; 0: some stay); spread, it ends with the number of such fields (varint).
const (
	tagType   = 0x0f
	tagSpread = 0x10
	tagExpiry = 0x20
	tagTimed  = 0x40
	tagKnown  = tagType | tagSpread | tagExpiry | tagTimed

	rowHeaderMax = 1 + 8 + 8 + binary.MaxVarintLen64 // what a row that isn't spread has before its data
	headSize     = 8                                 // of Head, and of an element's or a piece's name
)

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
		b = r.appendTimes(b)
	}
	if !r.Spread {
		return append(b, r.Data...)
	}
	b = binary.BigEndian.AppendUint64(b, r.Version)
	b = binary.AppendUvarint(b, r.Count)
	b = binary.AppendUvarint(b, r.Bytes)
	switch r.Type {
	case TypeString:
		b = binary.AppendUvarint(append(b, r.Piece), r.Length)
	case TypeList:
		b = binary.BigEndian.AppendUint64(b, r.Head)
	case TypeStream:
		b = append(binary.AppendUvarint(b, r.Groups), r.Data...)
	case TypeHash:
		if r.NextMS != 0 {
			b = binary.AppendUvarint(b, r.Timed)
		}
	}
	return b
}

func (r *Row) appendTimes(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(r.NextMS))
	if r.LastMS == 0 {
		return append(b, 0)
	}
	return binary.AppendUvarint(b, uint64(r.LastMS-r.NextMS)+1)
}

// readTimes reads what appendTimes wrote, and returns what follows.
func (r *Row) readTimes(b []byte) ([]byte, error) {
	if len(b) < 8 || r.Type != TypeHash {
		return nil, fmt.Errorf("%w: key row of type %d without the times of its fields", ErrDamage, r.Type)
	}
	r.NextMS = int64(binary.BigEndian.Uint64(b))
	after, n := binary.Uvarint(b[8:])
	if after > 0 {
		r.LastMS = r.NextMS + int64(after-1)
	}
	if n <= 0 || r.NextMS <= 0 || r.LastMS < 0 {
		return nil, fmt.Errorf("%w: key row with wrong times of its fields", ErrDamage)
	}
	return b[8+n:], nil
}

// decodeRow parses a key row's value; Data points into v.
func decodeRow(v []byte) (r Row, err error) {
	err = r.decode(v)
	return r, err
}

// decode is decodeRow into a zero Row, for the path of every command: to copy a Row that was just filled takes longer than to fill it. Most rows are a type and
// data, which is quick.
func (r *Row) decode(v []byte) error {
	if len(v) > 0 && v[0]-1 < tagType {
		r.Type, r.Data = Type(v[0]), v[1:]
		return nil
	}
	return r.decodeFlagged(v)
}

// mustDecode is decode in a run: it panics with a Damage.
func (r *Row) mustDecode(v []byte) {
	if err := r.decode(v); err != nil {
		panic(Damage{err})
	}
}

func (r *Row) decodeFlagged(v []byte) error {
	if len(v) == 0 || v[0]&^byte(tagKnown) != 0 || v[0]&tagType == 0 {
		return fmt.Errorf("%w: key row with an unknown tag", ErrDamage)
	}
	r.Type, r.Spread = Type(v[0]&tagType), v[0]&tagSpread != 0
	b := v[1:]
	if v[0]&tagExpiry != 0 {
		if len(b) < 8 {
			return fmt.Errorf("%w: key row is cut short", ErrDamage)
		}
		r.ExpireMS, b = int64(binary.BigEndian.Uint64(b)), b[8:]
	}
	if v[0]&tagTimed != 0 {
		var err error
		if b, err = r.readTimes(b); err != nil {
			return err
		}
	}
	if !r.Spread {
		r.Data = b
		return nil
	}
	if len(b) < 10 {
		return fmt.Errorf("%w: key row is cut short", ErrDamage)
	}
	r.Version, b = binary.BigEndian.Uint64(b), b[8:]
	var n int
	if r.Count, n = binary.Uvarint(b); n <= 0 {
		return fmt.Errorf("%w: key row is cut short", ErrDamage)
	}
	b = b[n:]
	if r.Bytes, n = binary.Uvarint(b); n <= 0 {
		return fmt.Errorf("%w: key row is cut short", ErrDamage)
	}
	b = b[n:]
	if r.Type == TypeString {
		return r.readPieces(b)
	}
	if r.Type == TypeStream {
		if r.Groups, n = binary.Uvarint(b); n <= 0 || r.Groups > r.Bytes {
			return fmt.Errorf("%w: key row of a stream with groups of a wrong size", ErrDamage)
		}
		r.Data = b[n:]
		return nil
	}
	if r.NextMS != 0 {
		if r.Timed, n = binary.Uvarint(b); n <= 0 || r.Timed == 0 || r.Timed > r.Count {
			return fmt.Errorf("%w: key row of a hash with a wrong number of fields that run out", ErrDamage)
		}
		b = b[n:]
	}
	if r.Type == TypeList && len(b) == headSize {
		r.Head, b = binary.BigEndian.Uint64(b), nil
	} else if r.Type == TypeList || len(b) > 0 {
		return fmt.Errorf("%w: key row of a wrong length", ErrDamage)
	}
	return nil
}

// pieceMax is the most that Piece may be.
const pieceMax = 20

// readPieces reads what the key row of a spread string ends with.
func (r *Row) readPieces(b []byte) error {
	if len(b) > 1 {
		var n int
		r.Piece = b[0]
		if r.Length, n = binary.Uvarint(b[1:]); n == len(b)-1 && r.Piece <= pieceMax && r.Length <= math.MaxInt64 {
			return nil
		}
	}
	return fmt.Errorf("%w: key row of a string without its length", ErrDamage)
}

// expired says whether a row's time has come.
func (r *Row) expired(now int64) bool { return r.state(now) != Live }

func (r *Row) state(now int64) State {
	switch {
	case r.ExpireMS != 0 && r.ExpireMS <= now:
		return Expired
	case r.LastMS != 0 && r.LastMS <= now:
		return Emptied
	}
	return Live
}

// due is when the row changes by itself; 0 is never. It is the row's place in the expiry index, where the sweeper looks.
func (r *Row) due() int64 { return earliest(r.ExpireMS, r.NextMS) }

// earliest returns the earlier of two times; 0 is never.
func earliest(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// SubSize is what a sub row counts for in Row.Bytes.
func SubSize(name, value []byte) uint64 { return uint64(len(name) + len(value)) }
