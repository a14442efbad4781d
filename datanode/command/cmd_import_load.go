package command

import (
	"encoding/binary"
	"strconv"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
)

// loader writes the values of one IMPORT LOAD.
type loader struct {
	datatype.Space
	ctx  *Ctx
	form rdb.Flavour
	// fresh is true for the NEW option, with which an existing key is an error.
	fresh bool
	text  []byte
}

// load writes one key. value is the RDB type byte followed by the RDB encoding of the value.
func (l *loader) load(key, value []byte, expireMS int64) error {
	c := l.ctx
	if len(key) > datatype.NameMax {
		return datatype.ErrLongName
	}
	if l.fresh && l.Exists(key) {
		return Error("BUSYKEY Target key name already exists.")
	}
	if value[0] == 0 && c.Session.ns.restrictions == nil {
		if text, ok := decodeRDBString(value[1:], &l.text); ok {
			l.SetString(key, text, expireMS)
			l.Notify("restore", key)
			return store.CheckTxSize(l.Tx)
		}
	}
	d, err := datatype.OpenValue(value[0], value[1:], l.form)
	if err == nil {
		err = c.CheckTypeSupported(d.Type())
	}
	if err != nil {
		return err
	}
	if r := c.Session.ns.restrictions; r != nil && r.counted {
		d.ChargeTo(c.Tx)
		c.scratch.positions = append(c.scratch.positions[:0], 0)
		if refusal := r.reserve(c.scratch, l.DB.Index(), c.planned.cmd, [][]byte{key}, 1, int64(len(key))+d.StoredBytesAt(key)); refusal != noRefusal {
			return refusal
		}
	}
	if err := l.Restore(key, d, expireMS); err != nil {
		return err
	}
	return store.CheckTxSize(l.Tx)
}

// rdbStringBytesMax is the largest uncompressed size, in bytes, of a string that decodeRDBString decompresses.
const rdbStringBytesMax = 1 << 20

// decodeRDBString decodes an RDB string, which is plain, an integer or LZF-compressed. It is a fast path: most values are
// strings, and decoding them here takes half the time of the general decoder. For any other encoding, and for damaged
// input, ok is false, and the caller falls back to package datatype.
func decodeRDBString(b []byte, buf *[]byte) (text []byte, ok bool) {
	if len(b) == 0 {
		return nil, false
	}
	const integer8, integer16, integer32, compressed = 0xc0, 0xc1, 0xc2, 0xc3
	n, rest, plain := decodeRDBLength(b)
	switch {
	case plain:
		return rest, uint64(len(rest)) == n
	case b[0] == integer8 && len(b) == 2:
		*buf = strconv.AppendInt((*buf)[:0], int64(int8(b[1])), 10)
	case b[0] == integer16 && len(b) == 3:
		*buf = strconv.AppendInt((*buf)[:0], int64(int16(binary.LittleEndian.Uint16(b[1:]))), 10)
	case b[0] == integer32 && len(b) == 5:
		*buf = strconv.AppendInt((*buf)[:0], int64(int32(binary.LittleEndian.Uint32(b[1:]))), 10)
	case b[0] == compressed:
		packed, rest, ok := decodeRDBLength(b[1:])
		if !ok {
			return nil, false
		}
		size, rest, ok := decodeRDBLength(rest)
		if !ok || size > rdbStringBytesMax || uint64(len(rest)) != packed || size > packed*rdb.LZFGrowth {
			return nil, false
		}
		*buf, ok = rdb.AppendUnLZF((*buf)[:0], rest, int(size))
		return *buf, ok
	default:
		return nil, false
	}
	return *buf, true
}

// decodeRDBLength decodes an RDB length of up to 32 bits. ok is false if b starts with any other encoding.
func decodeRDBLength(b []byte) (n uint64, rest []byte, ok bool) {
	switch {
	case len(b) > 0 && b[0] < 0x40:
		return uint64(b[0]), b[1:], true
	case len(b) > 1 && b[0] < 0x80:
		return uint64(b[0]&0x3f)<<8 | uint64(b[1]), b[2:], true
	case len(b) > 4 && b[0] == 0x80:
		return uint64(binary.BigEndian.Uint32(b[1:])), b[5:], true
	}
	return 0, nil, false
}
