package replog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
)

// Kind says what an entry does. The numbers are part of the format and append-only.
type Kind uint8

const (
	// KindData carries the effects of commands.
	KindData Kind = 1
	// KindEpoch is the first entry of an epoch. Its Note holds the ID of the log's history.
	KindEpoch Kind = 2
	// KindPurge deletes the rows of the namespace named by Subject.
	KindPurge Kind = 3
)

// Delta is the change that an entry makes to the statistics of one keyspace, which is the key range of one Redis
// database.
type Delta struct {
	Namespace uint64
	Keyspace  uint64
	Keys      int64
	Bytes     int64
	Expires   int64
	Garbage   int64
	Timed     int64 // The number of hashes with expiring fields. Only KindData changes it.
}

// Entry is one record of the log. Payload is the representation of one Pebble batch, or empty.
type Entry struct {
	Kind        Kind
	Epoch       uint64
	Index       uint64
	MinRevision uint64 // The entry's data may be served only by a node whose view has reached this revision.
	CommitIndex uint64 // The group's commit index when the entry was written.
	TimeMS      int64  // Unix milliseconds on the primary. Replication doesn't depend on it.
	Versions    uint64 // The highest version number that the store has allocated for a collection's rows.
	Subject     uint64 // The namespace that a KindPurge entry deletes, or that a KindData entry of a move belongs to.
	Note        []byte
	Deltas      []Delta
	Payload     []byte
}

// ErrCorrupt is returned for an entry body that has a valid checksum but can't be decoded.
var ErrCorrupt = errors.New("log entry is malformed")

const (
	bodyFixed = 1 + 7*8
	// MaxBody bounds one entry's body, in bytes.
	MaxBody = 1 << 30
	// RecordHeader is the number of bytes that AppendHeader reserves in front of a body.
	RecordHeader = 20

	// kindTimed is stored in place of KindData if the entry's deltas include the field Timed. Most entries leave that
	// field out.
	kindTimed = 0x81
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum is the CRC-32C that log records and the log stream use.
func Checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

// AppendHeader appends space for a record header, and then every field of the entry except the payload. The caller
// appends the payload and passes the result to Log.Append.
func AppendHeader(buf []byte, e *Entry) []byte {
	var room [RecordHeader]byte
	buf = append(buf, room[:]...)
	kind := byte(e.Kind)
	timed := slices.ContainsFunc(e.Deltas, func(d Delta) bool { return d.Timed != 0 })
	if timed {
		kind = kindTimed
	}
	buf = append(buf, kind)
	for _, v := range [...]uint64{e.Epoch, e.Index, e.MinRevision, e.CommitIndex, uint64(e.TimeMS), e.Versions, e.Subject} {
		buf = binary.LittleEndian.AppendUint64(buf, v)
	}
	buf = binary.AppendUvarint(buf, uint64(len(e.Note)))
	buf = append(buf, e.Note...)
	buf = binary.AppendUvarint(buf, uint64(len(e.Deltas)))
	for i := range e.Deltas {
		d := &e.Deltas[i]
		buf = binary.AppendUvarint(buf, d.Namespace)
		buf = binary.AppendUvarint(buf, d.Keyspace)
		buf = binary.AppendVarint(buf, d.Keys)
		buf = binary.AppendVarint(buf, d.Bytes)
		buf = binary.AppendVarint(buf, d.Expires)
		buf = binary.AppendVarint(buf, d.Garbage)
		if timed {
			buf = binary.AppendVarint(buf, d.Timed)
		}
	}
	return buf
}

// Decode parses a body into e, whose Note and Payload then point into body. It reuses e.Deltas.
func (e *Entry) Decode(body []byte) error {
	if len(body) < bodyFixed {
		return fmt.Errorf("%w: %d bytes", ErrCorrupt, len(body))
	}
	e.Kind = Kind(body[0])
	timed := body[0] == kindTimed
	if timed {
		e.Kind = KindData
	}
	if e.Kind < KindData || e.Kind > KindPurge {
		return fmt.Errorf("%w: unknown kind %d", ErrCorrupt, body[0])
	}
	f := func(i int) uint64 { return binary.LittleEndian.Uint64(body[1+8*i:]) }
	e.Epoch = f(0)
	e.Index = f(1)
	e.MinRevision = f(2)
	e.CommitIndex = f(3)
	e.TimeMS = int64(f(4))
	e.Versions = f(5)
	e.Subject = f(6)
	d := decoder{b: body[bodyFixed:]}
	note := d.uvarint()
	if note > uint64(len(d.b)) {
		return fmt.Errorf("%w: its note has an invalid length of %d bytes", ErrCorrupt, note)
	}
	if e.Kind == KindEpoch && note > historyMax {
		return fmt.Errorf("%w: the history id is %d bytes long, and the maximum is %d", ErrCorrupt, note, historyMax)
	}
	e.Note = d.b[:note]
	d.b = d.b[note:]
	n := d.uvarint()
	if n > uint64(len(d.b))/6 {
		return fmt.Errorf("%w: it has an invalid number of counter changes, %d", ErrCorrupt, n)
	}
	e.Deltas = e.Deltas[:0]
	for range n {
		e.Deltas = append(e.Deltas, Delta{
			Namespace: d.uvarint(), Keyspace: d.uvarint(),
			Keys: d.varint(), Bytes: d.varint(), Expires: d.varint(), Garbage: d.varint(),
		})
		if timed {
			e.Deltas[len(e.Deltas)-1].Timed = d.varint()
		}
		if d.bad {
			break
		}
	}
	if d.bad {
		return fmt.Errorf("%w: it is truncated", ErrCorrupt)
	}
	e.Payload = d.b
	return nil
}

// epochHistory returns the ID of the log's history from the first entry of an epoch. For any other entry, ok is false.
func epochHistory(body []byte) (history string, ok bool, err error) {
	if Kind(body[0]) != KindEpoch {
		return "", false, nil
	}
	var e Entry
	if err := e.Decode(body); err != nil {
		return "", false, err
	}
	return string(e.Note), true, nil
}

// decoder reads varints, and records whether any was malformed.
type decoder struct {
	b   []byte
	bad bool
}

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 {
		d.bad = true
		d.b = nil
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) varint() int64 {
	v, n := binary.Varint(d.b)
	if n <= 0 {
		d.bad = true
		d.b = nil
		return 0
	}
	d.b = d.b[n:]
	return v
}

// BodyMinRevision reads the min_revision of a body without decoding the rest.
func BodyMinRevision(body []byte) uint64 { return binary.LittleEndian.Uint64(body[17:]) }

// BodyIndex reads the index of a body without decoding the rest.
func BodyIndex(body []byte) uint64 { return binary.LittleEndian.Uint64(body[9:]) }

// BodyEpoch reads the epoch of a body without decoding the rest.
func BodyEpoch(body []byte) uint64 { return binary.LittleEndian.Uint64(body[1:]) }

// BodyTimeMS reads the time of a body without decoding the rest.
func BodyTimeMS(body []byte) int64 { return int64(binary.LittleEndian.Uint64(body[33:])) }

func bodyCommitIndex(body []byte) uint64 { return binary.LittleEndian.Uint64(body[25:]) }

// BodyWhole reports whether a body is long enough for its fixed fields, and within MaxBody.
func BodyWhole(body []byte) bool { return len(body) >= bodyFixed && len(body) <= MaxBody }
