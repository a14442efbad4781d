package datatype

import (
	"fmt"

	"github.com/atolldb/atoll/datanode/store"
)

// MaxStringBytes bounds a string, as proto-max-bulk-len does in Redis.
const MaxStringBytes = 512 << 20

// NameMax bounds the names that are added: of keys, members, fields, groups and consumers. Pebble keeps the first and the last key of each table in memory
// and in its manifest, and a key has a row's names: of names that are as long as a table, it would keep all.
const NameMax = 1 << 20

// Space is one database as one command sees it: the place where all types start.
type Space struct {
	Tx     *store.Tx
	DB     store.DB
	Limits *Limits // nil: nothing that is changed stays packed
	Buf    *Buffers
	// Longest is what a string may grow to, in bytes; 0: MaxStringBytes.
	Longest int64
	// Looks counts the keys that are looked up; nil counts none.
	Looks *Looks
	// Events notes what is done to keys; nil: nobody listens.
	Events *Events
}

// Looks are how many keys were looked up to be read, and were there or not.
type Looks struct{ Hits, Misses uint64 }

// Row returns the row of a key.
func (s Space) Row(key []byte) (row store.Row, ok bool) {
	ok = s.Tx.Read(s.DB, key, &row)
	s.looked(key, ok)
	return row, ok
}

// looked counts a key that was looked up.
func (s *Space) looked(key []byte, here bool) {
	switch {
	case s.Looks == nil:
	case here:
		s.Looks.Hits++
	default:
		s.Looks.Misses++
		s.Tell("keymiss", key)
	}
}

// Buffers are memory that one command after the other uses again. The zero value is ready. What a type
// returns may point into them until the next call on the same Space that changes something.
type Buffers struct {
	dump   []byte  // a value as files have it
	edit   []byte  // a packed form that is being changed, or a new string
	part   []byte  // of a string that is being changed
	name   []byte  // a sub row's name
	member []byte  // that of a member's row
	from   []byte  // where a range of sub rows starts
	to     []byte  // where it ends
	time   []byte  // a name among the rows of a hash's times
	index  []int32 // where the elements of a packed list or sorted set start, or sizes of elements
	draws  draws
}

// keepBytes is the most that a buffer keeps from one command to the next.
const keepBytes = 64 << 10

// Trim lets go of what a large value has made large.
func (b *Buffers) Trim() {
	for _, p := range [...]*[]byte{&b.edit, &b.part, &b.name, &b.member, &b.from, &b.to, &b.time} {
		if cap(*p) > keepBytes {
			*p = nil
		}
	}
	if cap(b.index) > keepBytes {
		b.index = nil
	}
}

// get returns the row of a key that must have that type if it is there.
func (s Space) get(key []byte, t store.Type) (row store.Row, ok bool, err error) {
	ok = s.Tx.Read(s.DB, key, &row)
	s.looked(key, ok)
	if ok && row.Type != t {
		return store.Row{}, false, ErrWrongType
	}
	return row, ok, nil
}

// collection is what all but strings have in common: a key row that is packed or spread.
type collection struct {
	Space
	key     []byte
	row     store.Row
	packed  []byte // the whole packed form, when not spread
	ours    bool   // packed lies in Buf.edit and may be changed
	changed bool   // the key row has to be written
}

// emptyPacked is the packed form of a collection that isn't there yet.
var emptyPacked = [packedHeader]byte{}

// open makes a zero collection the one at key. It fills the caller's, since a collection is too large to be returned by every command.
func (c *collection) open(s *Space, key []byte, t store.Type) error {
	ok := s.Tx.Read(s.DB, key, &c.row)
	s.looked(key, ok)
	switch {
	case !ok:
		c.row.Type, c.packed = t, emptyPacked[:]
	case c.row.Type != t:
		c.row = store.Row{}
		return ErrWrongType
	case !c.row.Spread:
		c.packed = c.row.Data
	}
	c.Space, c.key = *s, key
	return nil
}

// fresh is a collection that is to take the place of whatever is at key: nobody looks at that. Until it is saved, or given up, the
// old one can be read.
func (s Space) fresh(key []byte, t store.Type) collection {
	return collection{Space: s, key: key, row: store.Row{Type: t}, packed: emptyPacked[:]}
}

// GiveUp ends a fresh collection that isn't saved: what was written of it is nobody's.
func (c *collection) GiveUp() {
	if c.row.Spread {
		c.Tx.DropVersion(c.row.Version)
	}
}

// Len is the number of elements.
func (c *collection) Len() int64 {
	if c.row.Spread {
		return int64(c.row.Count)
	}
	n, err := packedCount(c.packed)
	c.check(err)
	return int64(n)
}

// fits reports whether so many elements, in a packed form of size bytes, stay one row.
func (c *collection) fits(count, size int) bool {
	l := c.Limits.of(c.row.Type)
	return count <= min(l.Members, packedCountMax) && size <= l.Bytes
}

// Spread reports whether the elements have rows of their own.
func (c *collection) Spread() bool { return c.row.Spread }

// check panics with store.Damage when a packed form doesn't parse.
func (c *collection) check(err error) { check(err) }

func check(err error) {
	if err != nil {
		panic(store.Damage{Err: fmt.Errorf("%w: %w", store.ErrDamage, err)})
	}
}

// edit copies the packed form to where it may be changed.
func (c *collection) edit() {
	c.changed = true
	if !c.ours {
		c.Buf.edit = append(c.Buf.edit[:0], c.packed...)
		c.packed, c.ours = c.Buf.edit, true
	}
}

// edited takes the packed form back after a change that may have moved it.
func (c *collection) edited(p []byte) { c.packed, c.Buf.edit = p, p }

// Save writes the key row if something has changed, and deletes the key when nothing is left; it reports whether it did that.
func (c *collection) Save() (gone bool) {
	if !c.changed {
		return false
	}
	if c.Len() == 0 {
		c.DeleteKey(c.key)
		return true
	}
	if !c.row.Spread {
		c.row.Data = c.packed
	}
	c.put(c.key, c.row)
	return false
}

func (c *collection) getSub(s store.Sub, name []byte) ([]byte, bool) {
	return c.Tx.GetSub(c.DB, c.key, c.row.Version, s, name)
}

// sizeSub returns what a row of the kind SubMember counts for, if it is there.
func (c *collection) sizeSub(name []byte) (uint64, bool) {
	n, ok := c.Tx.SizeMember(c.DB, c.key, c.row.Version, name)
	if !ok {
		return 0, false
	}
	return uint64(len(name) + n), true
}

// putSub writes a sub row that replaces one of oldSize bytes (0: a new one).
func (c *collection) putSub(s store.Sub, name, value []byte, oldSize uint64) {
	c.Tx.PutSub(c.DB, c.key, c.row.Version, s, name, value)
	if size := store.SubSize(name, value); size != oldSize {
		c.row.Bytes += size - oldSize
		c.changed = true
	}
}

func (c *collection) deleteSub(s store.Sub, name []byte, size uint64) {
	c.Tx.DeleteSub(c.DB, c.key, c.row.Version, s, name)
	c.row.Bytes -= size
	c.changed = true
}

// rowWeight is what a row counts for beside its name and value where changes are compared.
const rowWeight = 64

const (
	// changeFew of rows are changed where they are, in the run's own entry.
	changeFew = 1 << 20
	// changeMany never are: the run would hold all of them, and everybody wait for its entry.
	changeMany = 32 << 20
	// changeShare of a collection is changed in place up to changeMany: to write all of it anew would take much longer.
	changeShare = 8
)

// anew reports whether so many rows, of so many bytes, are better changed by writing all of the collection under a new version, which goes in
// steps that are in nobody's way.
func (c *collection) anew(rows, bytes uint64) bool {
	change := rows*rowWeight + bytes
	return change > changeMany || change > changeFew && (c.row.Count*rowWeight+c.row.Bytes)/changeShare < change
}

// startSpread turns the key row into that of a spread collection without elements.
func (c *collection) startSpread() {
	c.row.Spread, c.row.Data = true, nil
	c.row.Version, c.row.Count, c.row.Bytes = c.Tx.NewVersion(), 0, 0
	c.changed = true
}
