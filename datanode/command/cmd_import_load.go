package command

import (
	"encoding/binary"
	"strconv"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
)

// textMax is how long a compressed string may be that loadText unpacks.
const textMax = 1 << 20

// loadText returns a string as an RDB file has it: plain, as a number, or compressed. Most values are strings, and reading them here, once, takes half of the time
// that a dump of any type takes. What isn't one of these, or is damaged, is left to package datatype.
func loadText(b []byte, buf *[]byte) (text []byte, ok bool) {
	if len(b) == 0 {
		return nil, false
	}
	const integer8, integer16, integer32, compressed = 0xc0, 0xc1, 0xc2, 0xc3
	n, rest, plain := loadLength(b)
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
		packed, rest, ok := loadLength(b[1:])
		if !ok {
			return nil, false
		}
		size, rest, ok := loadLength(rest)
		if !ok || size > textMax || uint64(len(rest)) != packed || size > packed*rdb.LZFGrowth {
			return nil, false
		}
		*buf, ok = rdb.AppendUnLZF((*buf)[:0], rest, int(size))
		return *buf, ok
	default:
		return nil, false
	}
	return *buf, true
}

// loadLength reads a length, unless something else stands there.
func loadLength(b []byte) (n uint64, rest []byte, ok bool) {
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

// loader writes the values of one batch.
type loader struct {
	datatype.Space
	ctx  *Ctx
	form rdb.Flavour
	// fresh refuses keys that exist.
	fresh bool
	text  []byte
}

// load writes a value: a byte for its form, and what an RDB file has of it.
func (l *loader) load(key, value []byte, expireMS int64) error {
	c := l.ctx
	if len(key) > datatype.NameMax {
		return datatype.ErrLongName
	}
	if l.fresh && l.Exists(key) {
		return Error("BUSYKEY Target key name already exists.")
	}
	if value[0] == 0 && c.Session.ns.rules == nil {
		if text, ok := loadText(value[1:], &l.text); ok {
			l.SetString(key, text, expireMS)
			l.Tell("restore", key)
			return l.fits()
		}
	}
	d, err := datatype.OpenValue(value[0], value[1:], l.form)
	if err != nil {
		return err
	}
	if r := c.Session.ns.rules; r != nil && r.counted {
		d.CountIn(c.Tx)
		c.scratch.positions = append(c.scratch.positions[:0], 0)
		if refusal := r.reserve(c.scratch, c.Session.ns.state, l.DB.Index(), c.planned.cmd, [][]byte{key}, 1, int64(len(key))+d.Bytes()); refusal != noRefusal {
			return refusal
		}
	}
	if err := l.Restore(key, d, expireMS); err != nil {
		return err
	}
	return l.fits()
}

func (l *loader) fits() error {
	if l.Tx.Size() > store.MaxRunBytes {
		return store.ErrTooLarge
	}
	return nil
}
