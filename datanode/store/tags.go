package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"
)

// Tag is a number by which values can be found without a scan of the keys, such as the hash of a time series' label.
//
// A value has a tag if it has the SubGroup row TagName(tag). For each such row, the store keeps a row in the tag index, which is ordered
// by the tag. The simple way would be to update that index wherever a key is deleted, replaced, evicted or expires. Instead an index row
// names the value's version, and shares the life of its sub row: both are written together, copied together, and deleted together
// by the sweeper. Until then, the index also lists values that no key refers to.
//
// Unlike the rows of a search index, each row belongs to one key, so splits and restores divide them like any others. They
// count in their value's size. Tags must not be deleted by range, so a value may have at most sweepSubRows of them.
type Tag uint64

// TagCrossSlot marks a value that refers to a key in another slot. A split fails if it meets such a value.
const TagCrossSlot Tag = 0

// ErrCrossSlotRule means that keys can't be divided among shards, because one of them has TagCrossSlot.
var ErrCrossSlotRule = errors.New("in a namespace with several shards, both keys of a compaction rule must be in one slot: " +
	"RENAME the series with a common {hash tag}, or delete the rule with TS.DELETERULE; a rule also counts as long as UNFLUSH can bring it back")

const (
	// TagPrefix is the first byte of the names of the SubGroup rows that hold tags. They precede a value's other SubGroup rows.
	TagPrefix = 0x00
	tagBytes  = 8
)

// TagName returns the name of the SubGroup row that gives a value a tag. The row's value is empty.
func TagName(t Tag) []byte { return binary.BigEndian.AppendUint64([]byte{TagPrefix}, uint64(t)) }

func (s Sub) isTag(name []byte) bool {
	return s == SubGroup && len(name) == 1+tagBytes && name[0] == TagPrefix
}

// TagSize returns the bytes that a tag adds to the value at a key: its sub row, and its index row, which repeats the key.
func TagSize(key []byte) int64 { return int64(1+tagBytes) + int64(tagBytes+1+len(key)+8) }

// SubSizeAt is like SubSize, but also covers tags, whose size depends on their key.
func SubSizeAt(key []byte, s Sub, name, value []byte) uint64 {
	if s.isTag(name) {
		return uint64(TagSize(key))
	}
	return SubSize(name, value)
}

// appendTagIndexRow appends the key of the index row for the sub row with the given name.
func appendTagIndexRow(b, prefix, name, key []byte, version uint64) []byte {
	b = append(append(append(b, prefix...), kindTag), name[1:]...)
	return appendOwner(b, key, version)
}

// updateTagIndex writes or deletes the index row of a tag whose sub row was just written or deleted.
func updateTagIndex(tx *Tx, db DB, key []byte, version uint64, name []byte, exists bool) {
	tx.key = appendTagIndexRow(tx.key[:0], db.ks.prefix, name, key, version)
	tx.indexes.wrote = true
	if !exists {
		tx.remove(tx.key)
		return
	}
	tx.trackAndMaybeSpill(tx.write(tx.key, nil), db, key, version)
}

// Tagged yields the key of each value that has a tag, in no useful order. That includes values that wait for the sweeper, so
// keys may repeat, and the caller must check their current values. A key is valid until the next one.
func (r IndexRows) Tagged(t Tag) iter.Seq[[]byte] {
	return func(yield func(key []byte) bool) {
		from := TagName(t)[1:]
		for name := range r.scan(kindTag, from, prefixEnd(from)) {
			if key, _ := (&rowKey{kind: kindTag, rest: name}).userKey(); !yield(key) {
				return
			}
		}
	}
}

// CheckRowDivisible returns ErrCrossSlotRule, with the key's name, if a row from EachRow is the index row of a TagCrossSlot.
func CheckRowDivisible(row []byte) error {
	if len(row) > tagBytes && row[0] == kindTag && Tag(binary.BigEndian.Uint64(row[1:])) == TagCrossSlot {
		return fmt.Errorf("%s has a rule for a key in another slot: %w", quote(KeyOfRow(row)), ErrCrossSlotRule)
	}
	return nil
}

// checkDivisible returns ErrCrossSlotRule if one of the keyspace's values has TagCrossSlot.
func (ks *keyspace) checkDivisible() error {
	prefix := binary.BigEndian.AppendUint64(append(slices.Clone(ks.prefix), kindTag), uint64(TagCrossSlot))
	for k := range ks.ns.store.scanRows(prefix, prefixEnd(prefix)) {
		if err := ks.checkRowDivisible(k[len(ks.prefix):]); err != nil {
			return err
		}
	}
	return nil
}

// checkRowDivisible is like CheckRowDivisible, but accepts a row that only waits for the sweeper, or that was deleted after the
// caller read it.
func (ks *keyspace) checkRowDivisible(row []byte) error {
	err := CheckRowDivisible(row)
	if err == nil || ks == nil || ks.dropped.Load() {
		return nil
	}
	_, version := (&rowKey{kind: kindTag, rest: row[1:]}).userKey()
	if _, unfinished := ks.ns.store.spilling.Load(version); unfinished {
		return err
	}
	// The sweeper deletes the garbage marker together with the row, so the marker must be read first.
	if ks.hasRow(appendGarbageRow(nil, nil, version)) || !ks.hasRow(row) {
		return nil
	}
	return err
}

// hasRow reports whether a row, given without the keyspace's prefix, exists now. It takes no locks.
func (ks *keyspace) hasRow(row []byte) bool {
	key := slices.Concat(ks.prefix, row)
	for range ks.ns.store.scanRows(key, prefixEnd(key)) {
		return true
	}
	return false
}

// checkTagIndexRow checks that a row of the tag index has its sub row.
func (a *keyspaceAudit) checkTagIndexRow(k rowKey) {
	key, version := k.userKey()
	if key == nil {
		a.reportProblem("row %x of the tag index can't be read", k.rest)
		return
	}
	sub := slices.Concat(appendSubPrefix(nil, a.ks.prefix, kindGroup, key, version), []byte{TagPrefix}, k.rest[:tagBytes])
	if _, ok := a.get(sub); !ok && a.expectsAllRows() {
		a.reportProblem("%s is in the tag index under %x, but doesn't have that tag", quote(key), k.rest[:tagBytes])
	}
}

// checkTags checks that the tags of a key's current value are in the tag index.
func (a *keyspaceAudit) checkTags(key []byte, version uint64) {
	for name := range a.subRows(kindGroup, key, version) {
		if !SubGroup.isTag(name) {
			continue
		}
		if _, ok := a.get(appendTagIndexRow(nil, a.ks.prefix, name, key, version)); !ok {
			a.reportProblem("%s has the tag %x, but is missing from the tag index", quote(key), name[1:])
		}
	}
}
