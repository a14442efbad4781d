package store

import (
	"bytes"

	"github.com/cespare/xxhash/v2"
)

// Sub is a kind of sub row.
type Sub uint8

// The kinds of sub rows.
const (
	SubMember Sub = 1 // place and name of a member or field, as datatype makes them, or a list's index (8, big endian) -> value
	SubScore  Sub = 2 // order-preserving score | member -> nothing
	SubEntry  Sub = 3 // a stream entry's id (16, big endian) -> its fields
	SubGroup  Sub = 4 // a row of a stream's consumer groups, as datatype names it
	SubTime   Sub = 5 // when a field of a hash runs out, in two rows
)

// What the names of SubTime's rows start with.
const (
	TimeOf = 0 // and the name of the field's row -> when it runs out, in Unix milliseconds (8, big endian)
	TimeAt = 1 // and when it runs out (8, big endian), and the name of the field's row -> nothing
)

func (s Sub) kind() byte {
	switch s {
	case SubScore:
		return kindScore
	case SubEntry:
		return kindEntry
	case SubGroup:
		return kindGroup
	case SubTime:
		return kindTime
	}
	return kindMember
}

// Bounds limit a range of sub rows by their names, bytewise: From inclusive, To exclusive, nil is open.
type Bounds struct {
	From, To []byte
	Reverse  bool
}

func (tx *Tx) subKey(db DB, key []byte, version uint64, s Sub, name []byte) []byte {
	tx.key = append(appendSubPrefix(tx.key[:0], db.ks.prefix, s.kind(), key, version), name...)
	return tx.key
}

// GetSub returns the value of a sub row as the transaction sees it, valid until End.
func (tx *Tx) GetSub(db DB, key []byte, version uint64, s Sub, name []byte) ([]byte, bool) {
	k := tx.subKey(db, key, version, s, name)
	h := xxhash.Sum64(k)
	if p := tx.others.find(h, k); p != nil {
		return p.value, p.exists
	}
	if s != SubMember {
		if tx.inRange(k) {
			return nil, false
		}
		return tx.fetch(&tx.others, k)
	}
	return tx.readMember(h, k, false)
}

// SizeMember returns how long the value of a member is, if that is there, as the transaction sees it: more of them
// are in memory than values.
func (tx *Tx) SizeMember(db DB, key []byte, version uint64, name []byte) (int, bool) {
	k := tx.subKey(db, key, version, SubMember, name)
	h := xxhash.Sum64(k)
	if p := tx.others.find(h, k); p != nil {
		return len(p.value), p.exists
	}
	return tx.memberSize(h, k)
}

// counted says whether Ranks counts a row: those of scores, and those that have a field at its time.
func (s Sub) counted(name []byte) bool {
	return s == SubScore || s == SubTime && len(name) > 0 && name[0] == TimeAt
}

// PutSub sets a sub row; name and value are copied. One that Ranks counts has no value, and may not be there.
func (tx *Tx) PutSub(db DB, key []byte, version uint64, s Sub, name, value []byte) {
	k := tx.subKey(db, key, version, s, name)
	if len(tx.reader.spans) > 0 {
		tx.reader.splitTombstoneSpans(k)
	}
	var p *txRow
	if s.counted(name) {
		p = tx.toggleCounted(k, true)
	} else {
		p = tx.write(k, value)
	}
	if s == SubMember {
		tx.notify(db, key, Written)
	}
	if len(tx.spill.versions) > 0 {
		tx.trackSpillable(p, db, key, version)
	}
}

// LendMember is PutSub for a new member whose value isn't copied: it must stay as it is until the run ends.
func (tx *Tx) LendMember(db DB, key []byte, version uint64, name, value []byte) {
	p := tx.otherRow(tx.subKey(db, key, version, SubMember, name))
	tx.reserve(len(value))
	tx.others.Size += len(value)
	p.value, p.exists, p.dirty = value, true, true
	tx.trackSpillable(p, db, key, version)
}

// DeleteSub removes a sub row. One that Ranks counts must be there.
func (tx *Tx) DeleteSub(db DB, key []byte, version uint64, s Sub, name []byte) {
	k := tx.subKey(db, key, version, s, name)
	if s.counted(name) {
		tx.toggleCounted(k, false)
		return
	}
	tx.remove(k)
}

// toggleCounted writes or removes a row that Ranks counts. One that is as it was before the run is no change, so that whoever sees an entry can
// count such rows.
func (tx *Tx) toggleCounted(key []byte, exists bool) *txRow {
	p := tx.otherRow(key)
	if p.exists != exists || !p.dirty {
		p.exists, p.dirty = exists, !p.dirty
	}
	return p
}

// DeleteSubs removes all sub rows from a name on to before another, both not nil, in constant time but for what the
// run has written itself. They must not be of a kind that is kept or counted in memory. A run ends at MaxRanges of
// them, as Size says.
func (tx *Tx) DeleteSubs(db DB, key []byte, version uint64, s Sub, from, to []byte) {
	if s == SubMember || s == SubScore || s == SubTime {
		panic("store: DeleteSubs of members")
	}
	prefix := appendSubPrefix(nil, db.ks.prefix, s.kind(), key, version)
	n := len(prefix)
	tx.Keep(2*n + len(from) + len(to))
	r := span{append(prefix[:n:n], from...), append(prefix[:n:n], to...)}
	for i := range tx.others.rows {
		if p := &tx.others.rows[i]; p.dirty && bytes.Compare(p.key, r.from) >= 0 && bytes.Compare(p.key, r.to) < 0 {
			p.value, p.exists = nil, false
		}
	}
	tx.ranges = append(tx.ranges, r)
}

// inRange says whether the transaction has removed a row as one of a range, and not written it since.
func (tx *Tx) inRange(key []byte) bool {
	for _, r := range tx.ranges {
		if bytes.Compare(key, r.from) >= 0 && bytes.Compare(key, r.to) < 0 {
			return true
		}
	}
	return false
}
