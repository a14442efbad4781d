package kvrocks

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
)

// The Kvrocks column families whose records identify a changed key. The others hold indexes and the server's internal
// data.
const (
	familyMembers = 0
	familyKeys    = 1
	familyStreams = 5
)

// The record tags of a RocksDB write batch.
const (
	tagDeleteDefault      = 0
	tagPutDefault         = 1
	tagLog                = 3
	tagDelete             = 4
	tagPut                = 5
	tagDeleteRange        = 14
	tagDeleteRangeDefault = 15
)

// headerBytes is the size of a write batch's header: its first sequence number, and its number of records.
const headerBytes = 8 + 4

// noteRule is the note in a write batch that precedes the row of a new rule of a time series. Kvrocks doesn't write to a
// destination that had a source of the same name before, although its TS.INFO changes.
const noteRule = "13 createDownStreamMetadata"

var errBatch = errors.New("the source's write-ahead log has a record of an unknown type")

// change is the effect of one log record: either a single key changed, or a range of RocksDB keys was deleted.
type change struct {
	namespace, key string
	from, to       []byte // The deleted range of RocksDB keys; to is nil for a single key.
}

// decoder parses RocksDB write batches.
type decoder struct {
	b         []byte
	bad       bool
	slotBytes int // In a cluster, the key's slot follows the namespace in each RocksDB key.
}

// decodeBatch decodes a hex-encoded write batch, and calls fn for each change.
func (d *decoder) decodeBatch(text []byte, fn func(change)) error {
	d.b, d.bad = make([]byte, hex.DecodedLen(len(text))), false
	if _, err := hex.Decode(d.b, text); err != nil || len(d.b) < headerBytes {
		return errBatch
	}
	d.b = d.b[headerBytes:]
	for isRule := false; len(d.b) > 0 && !d.bad; {
		tag, family := d.b[0], uint64(familyMembers)
		d.b = d.b[1:]
		switch tag {
		case tagLog:
			isRule = string(d.readBytes()) == noteRule
			continue
		case tagPut, tagDelete, tagDeleteRange:
			family = d.readNumber()
		case tagPutDefault, tagDeleteDefault, tagDeleteRangeDefault:
		default:
			return errBatch
		}
		row, to := d.readBytes(), []byte(nil)
		switch tag {
		case tagPut, tagPutDefault:
			d.readBytes()
		case tagDeleteRange, tagDeleteRangeDefault:
			to = d.readBytes()
		}
		if family != familyKeys && family != familyMembers && family != familyStreams || d.bad {
			continue
		}
		c, ok := d.decodeKey(row, family)
		if to != nil {
			if end, same := d.decodeKey(to, family); !ok || !same || family == familyKeys || c.namespace != end.namespace || c.key != end.key {
				fn(change{from: row, to: to})
				continue
			}
		}
		if ok {
			fn(c)
		}
		if ok && isRule && family == familyMembers {
			fn(d.ruleDestination(row, c))
		}
	}
	if d.bad {
		return errBatch
	}
	return nil
}

// ruleDestination returns the key that the row of a rule names after its source, an 8-byte version and a byte for the row's kind.
func (d *decoder) ruleDestination(row []byte, source change) change {
	at := 1 + len(source.namespace) + d.slotBytes + 4 + len(source.key) + 8 + 1
	return change{namespace: source.namespace, key: string(row[min(at, len(row)):])}
}

func (d *decoder) readNumber() uint64 {
	n, size := binary.Uvarint(d.b)
	if size <= 0 {
		d.b, d.bad = nil, true
		return 0
	}
	d.b = d.b[size:]
	return n
}

func (d *decoder) readBytes() []byte {
	n := d.readNumber()
	if n > uint64(len(d.b)) {
		d.b, d.bad = nil, true
		return nil
	}
	text := d.b[:n:n]
	d.b = d.b[n:]
	return text
}

// decodeKey extracts the namespace and the Redis key from a RocksDB key.
func (d *decoder) decodeKey(row []byte, family uint64) (c change, ok bool) {
	if len(row) == 0 || len(row) < 1+int(row[0])+d.slotBytes {
		return c, false
	}
	c.namespace, row = string(row[1:][:row[0]]), row[1+int(row[0])+d.slotBytes:]
	if family != familyKeys {
		if len(row) < 4 {
			return c, false
		}
		n := binary.BigEndian.Uint32(row)
		if row = row[4:]; uint64(n) > uint64(len(row)) {
			return c, false
		}
		row = row[:n]
	}
	c.key = string(row)
	return c, true
}

// overlapsNamespace reports whether the deleted range overlaps a namespace's keys.
func (c *change) overlapsNamespace(namespace string) bool {
	first := append([]byte{byte(len(namespace))}, namespace...)
	return bytes.Compare(first, c.to) < 0 && (bytes.Compare(c.from, first) <= 0 || bytes.HasPrefix(c.from, first))
}
