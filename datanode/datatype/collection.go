package datatype

import (
	"fmt"

	"github.com/atolldb/atoll/datanode/store"
)

// MaxStringBytes bounds a string, as proto-max-bulk-len does in Redis.
const MaxStringBytes = 512 << 20

// NameMax bounds the length of new keys, members, fields, groups and consumers. These names become part of Pebble keys,
// and Pebble keeps the first and last key of every sstable in memory and in its manifest. If a single name could fill
// an sstable, every such name would stay in memory.
const NameMax = 1 << 20

// Space is one database as one command sees it. Every data type is opened through it.
type Space struct {
	Tx     *store.Tx
	DB     store.DB
	Limits *Limits // If it is nil, every modified collection gets one row per element.
	Buf    *Buffers
	// Quota is asked before a value is converted to a form that takes more space, if that is optional. Nil means no limit.
	Quota Quota
	// Longest is the maximum length in bytes to which a string may grow. 0 means MaxStringBytes.
	Longest int64
	// Format is the cluster's format version. It must be set to create or change a Bloom filter.
	// Below feature.ListGaps, list edits leave no gaps.
	Format uint64
	// AllSlots tells Restore and RestoreFrom that the namespace has only one shard.
	AllSlots bool
	// DumpRules makes Dump and Restore include the compaction rules of a time series, which a client's DUMP and RESTORE don't.
	DumpRules bool
	// Looks counts keyspace hits and misses. If it is nil, they aren't counted.
	Looks *Lookups
	// Events collects keyspace notifications. It is nil if there are no subscribers.
	Events *Events
}

// Lookups counts the keys that reads have found and not found.
type Lookups struct{ Hits, Misses uint64 }

// Row returns the row of a key.
func (s Space) Row(key []byte) (row store.Row, ok bool) {
	ok = s.Tx.Read(s.DB, key, &row)
	s.countLookup(key, ok)
	if s.Buf != nil && s.Limits.IsLargePacked(&row) { // With an index, later commands needn't copy the row.
		c := collection{Space: s, key: key, row: row, packed: row.Data}
		c.loadCachedIndex()
	}
	return row, ok
}

// countLookup counts a hit or a miss, and records the keymiss event.
func (s *Space) countLookup(key []byte, here bool) {
	switch {
	case s.Looks == nil:
	case here:
		s.Looks.Hits++
	default:
		s.Looks.Misses++
		s.Notify("keymiss", key)
	}
}

// Buffers is scratch memory that consecutive commands reuse. The zero value is ready to use. Values that this package
// returns may point into it until the next modification through the same Space.
type Buffers struct {
	dump      []byte   // A value in RDB encoding.
	edit      []byte   // a packed form that is being changed, or a new string
	part      []byte   // A piece of a string that is being changed, or a draft that is being finished.
	name      []byte   // a sub row's name
	member    []byte   // The name of a member's row.
	from      []byte   // where a range of sub rows starts
	to        []byte   // where it ends
	time      []byte   // The name of an expiry row of a hash.
	index     []int32  // where the elements of a packed list or sorted set start, or sizes of elements
	codes     []uint64 // Hash codes, while a packedIndex is built.
	draft     draft
	popSample popSample
	group     Group // The first consumer group that was opened since Trim, if group.s is set.
}

// keepBytes is the most that a buffer keeps from one command to the next.
const keepBytes = 64 << 10

// keepElements is the same limit, in entries, for the buffers that have an entry for each element of a packed value.
const keepElements = 8 << 10

// Trim ends a command's use of the buffers, and frees those that have grown beyond keepBytes.
func (b *Buffers) Trim() {
	if b.group.s != nil {
		b.group = Group{}
	}
	for _, p := range [...]*[]byte{&b.edit, &b.part, &b.name, &b.member, &b.from, &b.to, &b.time} {
		if cap(*p) > keepBytes {
			*p = nil
		}
	}
	if cap(b.index) > keepBytes {
		b.index = nil
	}
	if cap(b.codes) > keepElements {
		b.codes = nil
	}
	if cap(b.draft.elements) > keepElements {
		b.draft = draft{}
	}
}

// collection is the state that all types except strings share. A small collection is "packed": all elements are in the
// key's row. A large one is "spread": each element has one or more rows of its own, called sub rows.
type collection struct {
	Space
	key      []byte
	row      store.Row
	packed   []byte // the whole packed form, when not spread
	editable bool   // packed lies in Buf.edit and may be changed
	changed  bool   // the key row has to be written

	largePacked bool        // The value is large packed and unchanged (packed_whole.go).
	drafting    bool        // packed is a draft.
	index       packedIndex // Set only with largePacked.
	walks       int         // The lookups of members that have walked the packed value.
	editWeight  int         // What the edits of the packed value would have cost as rows, in bytes.
}

// emptyPacked is the single-row encoding of a collection without elements.
var emptyPacked = [packedHeader]byte{}

// open loads the collection at key into c, which must be zero. It fills in c because the struct is too large to be
// returned by value on every command.
func (c *collection) open(s *Space, key []byte, t store.Type) error {
	ok := s.Tx.Read(s.DB, key, &c.row)
	s.countLookup(key, ok)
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
	if s.Limits.IsLargePacked(&c.row) {
		c.largePacked = true
		c.loadCachedIndex()
	}
	return nil
}

// newCollection returns a new collection that will replace the value at key, without reading that value. The old value stays
// readable until the new one is saved.
func (s Space) newCollection(key []byte, t store.Type) collection {
	return collection{Space: s, key: key, row: store.Row{Type: t}, packed: emptyPacked[:]}
}

// Discard discards a new collection that won't be saved. Any rows that it has written are deleted in the background.
func (c *collection) Discard() {
	if c.row.Spread {
		c.Tx.AbandonCollectionVersion(c.row.Version)
	}
}

// Len is the number of elements.
func (c *collection) Len() int64 {
	if c.row.Spread {
		return int64(c.row.Count)
	}
	n, err := packedCount(c.packed)
	check(err)
	return int64(n)
}

// fitsOneRow reports whether count elements with an encoded size of size bytes are within the type's Limit.
func (c *collection) fitsOneRow(count, size int) bool {
	return c.Limits.forType(c.row.Type).allows(count, size)
}

// IsMultiRow reports whether the elements have rows of their own.
func (c *collection) IsMultiRow() bool { return c.row.Spread }

// check panics with store.Damage if err, an error from decoding stored data, is not nil.
func check(err error) {
	if err != nil {
		panic(store.Damage{Err: fmt.Errorf("%w: %w", store.ErrDamage, err)})
	}
}

// beginEdit copies the elements of a single-row collection to a scratch buffer, where they may be modified.
func (c *collection) beginEdit() {
	c.changed = true
	if !c.editable {
		c.Buf.edit = append(c.Buf.edit[:0], c.packed...)
		c.packed, c.editable = c.Buf.edit, true
		c.forgetIndex()
	}
}

// forgetIndex is called when the collection's elements are no longer those that were read.
func (c *collection) forgetIndex() {
	c.largePacked = false
	c.index = packedIndex{}
}

// endEdit records p as the collection's encoded elements, after a change that may have reallocated them.
func (c *collection) endEdit(p []byte) { c.packed, c.Buf.edit = p, p }

// cut removes count elements, which lie in c.packed[from:to], from a packed collection.
func (c *collection) cut(from, to, count int) {
	c.beginEdit()
	c.countEdit(count, to-from)
	c.endEdit(cutPacked(c.packed, from, to, count))
}

// Save writes the key's row if the collection has changed. If no element is left, Save deletes the key and returns
// true.
func (c *collection) Save() (gone bool) {
	if !c.changed {
		return false
	}
	if c.Len() == 0 {
		c.DeleteKey(c.key)
		return true
	}
	if !c.row.Spread {
		c.finishDraft()
		c.row.Data = c.packed
		c.spreadAfterSmallEdit()
	}
	c.put(c.key, c.row)
	return false
}

func (c *collection) getSubRow(s store.Sub, name []byte) ([]byte, bool) {
	return c.Tx.GetSubRow(c.DB, c.key, c.row.Version, s, name)
}

// subRowSize returns the size of an element's row (name plus value), and whether the row exists.
func (c *collection) subRowSize(name []byte) (uint64, bool) {
	n, ok := c.Tx.MemberSize(c.DB, c.key, c.row.Version, name)
	if !ok {
		return 0, false
	}
	return uint64(len(name) + n), true
}

// putSubRow writes one of the collection's per-element rows, and updates the collection's size. oldSize is the size of the
// row that is replaced, or 0 for a new row.
func (c *collection) putSubRow(s store.Sub, name, value []byte, oldSize uint64) {
	c.Tx.PutSubRow(c.DB, c.key, c.row.Version, s, name, value)
	if size := store.SubSize(name, value); size != oldSize {
		c.row.Bytes += size - oldSize
		c.changed = true
	}
}

func (c *collection) deleteSubRow(s store.Sub, name []byte, size uint64) {
	c.Tx.DeleteSubRow(c.DB, c.key, c.row.Version, s, name)
	c.row.Bytes -= size
	c.changed = true
}

// rowWeight is the fixed cost of a row, in bytes, when the costs of changes are compared.
const rowWeight = 64

const (
	// changeFew is the size in bytes up to which a change to a collection is always made in place, without rewriting
	// the collection.
	changeFew = 1 << 20
	// changeMany is the size in bytes above which the collection is always rewritten. A change in place would keep all
	// its rows in memory, and other writers would wait for its large log entry.
	changeMany = 32 << 20
	// Between changeFew and changeMany, a change is made in place if it affects at most 1/changeShare of the
	// collection. A rewrite would then take much longer.
	changeShare = 8
)

// shouldRewrite reports whether a change of that many rows and bytes is better made by copying the collection to new
// rows than in place. The copy is written to disk in steps, and doesn't block other writers.
func (c *collection) shouldRewrite(rows, bytes uint64) bool {
	change := rows*rowWeight + bytes
	return change > changeMany || change > changeFew && (c.row.Count*rowWeight+c.row.Bytes)/changeShare < change
}

// startMultiRow switches the collection to one row per element. It starts empty, under a new version number, and the
// caller adds the elements.
func (c *collection) startMultiRow() {
	c.row.Spread, c.row.Data = true, nil
	c.row.Version, c.row.Count, c.row.Bytes = c.Tx.NewCollectionVersion(), 0, 0
	c.forgetIndex()
	c.changed = true
}
