package datatype

import (
	"fmt"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// ExpireMSMax is the latest expiry that is accepted, in Unix milliseconds.
const ExpireMSMax = 1<<63 - 1

// Condition limits when an expiry is set.
type Condition uint8

// The conditions of EXPIRE and HEXPIRE. IfGreater and IfLess can be combined with IfPresent.
const (
	IfAbsent  Condition = 1 << iota // NX: the key, or field, has no expiry
	IfPresent                       // XX: it has one
	IfGreater                       // GT: the new expiry is later; no expiry counts as infinite
	IfLess                          // LT: the new one is sooner
)

// allows reports whether the expiry at may replace old, which is 0 if there is none.
func (when Condition) allows(at, old int64) bool {
	has := old != 0
	return !(when&IfAbsent != 0 && has ||
		when&IfPresent != 0 && !has ||
		when&IfGreater != 0 && (!has || at <= old) ||
		when&IfLess != 0 && has && at >= old)
}

// Expire sets the key's expiry, in Unix milliseconds, if the conditions hold, and reports whether it did. A time in the
// past deletes the key.
func (s Space) Expire(key []byte, at int64, when Condition) bool {
	row, ok := s.Tx.Get(s.DB, key)
	if !ok || !when.allows(at, row.ExpireMS) {
		return false
	}
	if at <= s.Tx.Now() {
		s.DeleteKeyAndNotify(key)
		return true
	}
	if at == row.ExpireMS {
		s.Tx.SignalModifiedKey(s.DB, key)
	} else {
		s.putWithExpiry(key, row, at)
	}
	s.Notify("expire", key)
	return true
}

// Persist takes the expiry away and reports whether there was one.
func (s Space) Persist(key []byte) bool {
	row, ok := s.Tx.Get(s.DB, key)
	if !ok || row.ExpireMS == 0 {
		return false
	}
	s.putWithExpiry(key, row, 0)
	s.Notify("persist", key)
	return true
}

// Exists reports whether the key is there.
func (s Space) Exists(key []byte) bool {
	here := s.Tx.KeyState(s.DB, key) == store.Live
	s.countLookup(key, here)
	return here
}

// Rename moves a key and its expiry to a new name, replacing any key there. It reports whether the source existed. The
// rows of a large collection are all copied, so the cost is linear in its size.
func (s Space) Rename(from, to []byte) bool {
	return s.copyKey(from, s.DB, to, forRename) && s.Tx.Delete(s.DB, from)
}

// Move is like Rename, but moves the key to another database under the same name.
func (s Space) Move(key []byte, db store.DB) bool {
	return s.copyKey(key, db, key, forMove) && s.Tx.Delete(s.DB, key)
}

// Copy copies the key from, with its expiry, to the key to in db, replacing any value there. It reports whether the
// source existed.
func (s Space) Copy(from []byte, db store.DB, to []byte) bool {
	return s.copyKey(from, db, to, forCopy)
}

// subRowOverhead is the approximate size of a sub row in the log, in addition to its key's name, its own name and its value.
const subRowOverhead = 20

// subRowDiskBytes estimates the disk space that writing the sub rows of a value takes under a key.
func subRowDiskBytes(key []byte, row *store.Row) int64 {
	rows := row.Count + 2*row.Timed
	if row.Type == store.TypeZSet {
		rows += row.Count
	}
	return DiskBytes(key, row) + int64(rows)*int64(len(key)+subRowOverhead)
}

// HasRoomToCopy reports whether the disk has room for the value of the key from at the key to. Rename and Move need that room too, because
// the old rows are deleted only afterwards.
func (s Space) HasRoomToCopy(from, to []byte) bool {
	row, spread := store.GetIfSpread(s.Tx, s.DB, from)
	return !spread || store.HasRoomToCopy(s.Tx, subRowDiskBytes(to, &row)+CopyPadding(&row, to))
}

// copyReason says why a value's rows are copied, which matters to a value that refers to other keys.
type copyReason uint8

const (
	forCopy copyReason = iota
	forRename
	forMove
	forRestore
)

// MayReferToKeys reports whether values of a type can refer to other keys. RestoreFrom keeps such references, and a dump doesn't.
func MayReferToKeys(t store.Type) bool { return operationsOf(t).relink != nil }

// relink returns the key row of a copy at the key to in db, after adapting its references to other keys.
func (s Space) relink(from []byte, row store.Row, db store.DB, to []byte, reason copyReason) store.Row {
	if relink := operationsOf(row.Type).relink; relink != nil {
		s.DB = db
		return relink(s, from, to, row, reason)
	}
	return row
}

func (s Space) copyKey(from []byte, db store.DB, to []byte, reason copyReason) bool {
	var row store.Row
	var ok bool
	if reason == forCopy {
		row, ok = s.Tx.Get(s.DB, from)
	} else {
		row, ok = store.GetForRename(s.Tx, s.DB, from)
	}
	if !ok {
		return false
	}
	if !row.Spread && reason != forCopy {
		s.notifyBeforeWrite(db, to, true)
		store.PutRenamed(s.Tx, s.DB, from, db, to)
		return true
	}
	if row.Spread {
		row = operationsOf(row.Type).copy(s, from, row, db, to)
		row = s.relink(from, row, db, to, reason)
	}
	s.notifyBeforeWrite(db, to, true)
	s.Tx.Put(db, to, row)
	return true
}

// copyRows copies the sub rows of a value as they are.
func (s Space) copyRows(from []byte, row store.Row, db store.DB, to []byte) store.Row {
	s.copySubRows(s, from, &row, db, to)
	return row
}

// copyByteArray is like copyRows, but joins the pieces of a byte array if it wouldn't be spread under the new key.
func (s Space) copyByteArray(from []byte, row store.Row, db store.DB, to []byte) store.Row {
	if s.needsPieces(to, int64(row.Length), 0) {
		return s.copyRows(from, row, db, to)
	}
	return store.Row{Type: row.Type, ExpireMS: row.ExpireMS, Data: s.joinPieces(from, &row)}
}

// CopyPadding returns an upper bound on the bytes that a copy of row at the key to stores in addition to those of row.
// A byte array has larger pieces, or none, under a long key, and then stores the zeros that were left out before.
func CopyPadding(row *store.Row, to []byte) int64 {
	if !row.Spread {
		return 0
	}
	return operationsOf(row.Type).copyPadding(*row, to)
}

func noPadding(store.Row, []byte) int64 { return 0 }

func stringPadding(row store.Row, to []byte) int64 {
	if len(to) <= defaultSpreadKeyMax {
		return 0
	}
	return max(0, int64(row.Length)-int64(row.Bytes))
}

// copySubRows copies the per-element rows of the key from in src to the key to. The copies get a new version number, which
// is part of their row keys and is stored in row.
func (s Space) copySubRows(src Space, from []byte, row *store.Row, db store.DB, to []byte) {
	if !row.Spread {
		return
	}
	old := row.Version
	row.Version = s.Tx.NewCollectionVersion()
	for _, kind := range subsOf(row.Type) {
		for name, value := range src.Tx.SubRows(src.DB, from, old, kind, store.Bounds{}) {
			s.Tx.PutSubRow(db, to, row.Version, kind, name, value)
			growth := store.SubSizeAt(to, kind, name, nil) - store.SubSizeAt(from, kind, name, nil) // It wraps around for a shorter key.
			row.Bytes, row.Groups = row.Bytes+growth, row.Groups+growth
		}
	}
}

// RestoreFrom is like Restore, but copies the value from src, a database in another store. row is the key's row in src.
// The copied rows are moved to disk in steps, so a value of up to store.MaxSpillBytes needs little memory. The errors
// are ErrTooLongHere and ErrSource. Unless AllSlots is set, the copy loses its references to keys in other slots.
func (s Space) RestoreFrom(src Space, key []byte, row store.Row) error {
	if row.Type.IsByteArray() {
		if err := s.checkStringGrowth(&store.Row{}, StringLen(&row)); err != nil {
			return err
		}
	}
	if err := s.copySubRowsFromStore(src, key, &row); err != nil {
		return err
	}
	s.DeleteKey(key)
	s.put(key, row)
	s.Notify("restore", key)
	return nil
}

// copySubRowsFromStore is copySubRows for a source in another store. It turns a corruption panic into an error. Otherwise the
// destination store would treat the corruption as its own, and stop accepting writes.
func (s Space) copySubRowsFromStore(src Space, key []byte, row *store.Row) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case store.Damage:
			s.Tx.AbandonCollectionVersion(row.Version) // Otherwise the rows copied so far would never be deleted.
			err = fmt.Errorf("%w: %s", ErrSource, r.Err.Error())
		default:
			panic(r)
		}
	}()
	s.copySubRows(src, key, row, s.DB, key)
	*row = s.relink(key, *row, s.DB, key, forRestore)
	return nil
}

// subsOf returns the kinds of per-element rows that a large value of type t has.
func subsOf(t store.Type) []store.Sub {
	switch t.Layout() {
	case keytype.ScoredMembers:
		return []store.Sub{store.SubMember, store.SubScore}
	case keytype.Entries:
		return []store.Sub{store.SubEntry, store.SubGroup}
	case keytype.TimedMembers:
		return []store.Sub{store.SubMember, store.SubTime}
	}
	return []store.Sub{store.SubMember}
}

// embeddedMax is the longest string that Redis calls "embstr".
const embeddedMax = 44

// Encoding is Limits.Encoding for DefaultLimits.
func Encoding(row store.Row) string { return DefaultLimits.Encoding(row) }

// Encoding returns the reply of OBJECT ENCODING: the Redis encoding that is closest to how the value behaves.
func (l *Limits) Encoding(row store.Row) string {
	if checkType(row.Type) != nil {
		return "unknown"
	}
	if l.IsLargePacked(&row) {
		row = store.Row{Type: row.Type, Spread: true}
	}
	return operationsOf(row.Type).encoding(row)
}

func stringEncoding(row store.Row) string {
	if row.Spread {
		return "raw"
	}
	if _, ok := ParseInt(row.Data); ok {
		return "int"
	}
	if len(row.Data) <= embeddedMax {
		return "embstr"
	}
	return "raw"
}

func hashEncoding(row store.Row) string {
	switch {
	case row.Spread:
		return "hashtable"
	case row.NextMS != 0:
		return "listpackex"
	}
	return "listpack"
}

func setEncoding(row store.Row) string {
	switch {
	case row.Spread:
		return "hashtable"
	case onlyIntegers(row.Data):
		return "intset"
	}
	return "listpack"
}

// spreadEncoding returns the encoding operation of a collection that is a listpack unless it is spread.
func spreadEncoding(name string) func(store.Row) string {
	return func(row store.Row) string {
		if row.Spread {
			return name
		}
		return "listpack"
	}
}

// moduleEncoding returns the encoding that Redis reports for the values of all modules.
func moduleEncoding(store.Row) string { return "raw" }

// onlyIntegers reports whether all members of a packed set are what Redis would keep as numbers.
func onlyIntegers(packed []byte) bool {
	w := walkItems(packed)
	for w.next() {
		if _, ok := ParseInt(w.data); !ok {
			return false
		}
	}
	return true
}

// keyOverhead is the approximate disk space per key, in bytes, for its sstable entry, filter bits and checksum.
const keyOverhead = 32

// DiskBytes estimates the space that a key and its value take on disk, from the key row alone.
func DiskBytes(key []byte, row *store.Row) int64 {
	stored := row.Bytes
	if row.IsChargedFullSize() {
		stored = min(stored, row.Count*(indexSize+1<<row.Piece))
	}
	return int64(keyOverhead + len(key) + len(row.Data) + int(stored))
}

// Items returns the number of a value's fields, elements, members or entries, from the key row alone. It includes hash
// fields that have expired but are not yet deleted. It is 0 for a string and a JSON document.
func Items(row *store.Row) int64 { return operationsOf(row.Type).items(*row) }

func noItems(store.Row) int64 { return 0 }

func collectionItems(row store.Row) int64 {
	c := collection{row: row, packed: row.Data}
	return c.Len()
}
