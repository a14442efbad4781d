package store

import (
	"bytes"
	"github.com/atolldb/atoll/datanode/replog"
	"iter"
	"slices"
	"time"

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
	return tx.member(h, k, false)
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

// Subs yields name and value of the sub rows in bounds, as they were when the iteration began, the
// transaction's own writes included; rows that it removes meanwhile may be left out. The slices are valid for one step.
func (tx *Tx) Subs(db DB, key []byte, version uint64, s Sub, b Bounds) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		tx.key = appendSubPrefix(tx.key[:0], db.ks.prefix, s.kind(), key, version)
		n := len(tx.key)
		both := slices.Concat(tx.key, b.From, tx.key, b.To) // one allocation
		prefix, lower, upper := both[:n:n], slices.Clip(both[:n+len(b.From)]), slices.Clip(both[n+len(b.From):])
		if b.To == nil {
			upper = prefixEnd(prefix)
		}
		if bytes.Compare(lower, upper) >= 0 {
			return
		}
		for k, v := range tx.scanSubRows(prefix, lower, upper, b.Reverse) {
			if !yield(k[n:], v) {
				return
			}
		}
	}
}

// KeyBounds limit a walk over keys: From inclusive, nil is the start; only keys that start with Prefix.
type KeyBounds struct {
	From, Prefix []byte
	// Loose walks pass over what is known to be removed. They meet every key that is there all the time, and may miss one that others
	// make meanwhile.
	Loose bool
}

// Keys yields the live keys of a database in order, with their rows. Without an exclusive run others
// may write meanwhile: all walks of the run see the store as it was at the first.
func (tx *Tx) Keys(db DB, b KeyBounds) iter.Seq2[[]byte, Row] {
	return func(yield func(key []byte, r Row) bool) {
		prefix := append(append([]byte(nil), db.ks.prefix...), kindKey)
		n := len(prefix)
		lower := append(prefix[:n:n], b.Prefix...)
		upper := prefixEnd(lower)
		if from := append(prefix[:n:n], b.From...); bytes.Compare(from, lower) > 0 {
			lower = from
		}
		if bytes.Compare(lower, upper) >= 0 {
			return
		}
		own := tx.openWriteCursor(&tx.keys, lower, upper, false)
		rows := tx.scan(own, lower, upper, false)
		if b.Loose {
			rows = tx.scanKeyRows(own, lower, upper)
		}
		for k, v := range rows {
			var r Row
			r.mustDecode(v)
			if !r.expired(tx.now) && !yield(k[n:], r) {
				break
			}
		}
		tx.reader.reuseWriteCursor(own)
	}
}

// openWriteCursor copies the dirty rows of s in [lower, upper).
func (tx *Tx) openWriteCursor(s *rowSet, lower, upper []byte, reverse bool) *writeCursor {
	c := tx.reader.writeCursor
	if tx.reader.writeCursor = nil; c == nil { // or another walk has it
		c = new(writeCursor)
	}
	*c = writeCursor{reverse: reverse, rows: c.all[:0], highWater: c.highWater}
	for i := range s.rows {
		p := &s.rows[i]
		if p.dirty && bytes.Compare(p.key, lower) >= 0 && bytes.Compare(p.key, upper) < 0 {
			c.rows = c.add(c.rows, p)
		}
	}
	c.all, c.highWater = c.rows, max(c.highWater, len(c.rows))
	return c
}

// reuseWriteCursor has the next walk of the run use the memory of one that has ended.
func (r *txReader) reuseWriteCursor(c *writeCursor) { r.writeCursor = c }

// resetWriteCursor lets go of the rows in that memory.
func (r *txReader) resetWriteCursor() {
	if c := r.writeCursor; c != nil && c.highWater > rowsMax {
		r.writeCursor = nil
	} else if c != nil {
		clear(c.all[:c.highWater])
		*c = writeCursor{all: c.all}
	}
}

// reuseSnapshot has the next walk of the run use a sight: opening one costs more than a short walk. What the run has locked stays
// as it was, and of the rest it sees one moment.
func (tx *Tx) reuseSnapshot(v *snapshot) {
	if tx.reader.snapshot != nil || v.pebble.err != nil || v.spillCount != tx.spill.count {
		v.close()
		return
	}
	tx.reader.snapshot = v
}

// newSnapshot looks at the store as it is now, or as it was.
func (tx *Tx) newSnapshot() *snapshot {
	if tx.snapshot != nil {
		v := tx.snapshot.clone()
		v.spillCount = tx.spill.count
		return v
	}
	v, err := tx.store.openSnapshot()
	if err != nil {
		broken("open iterator", err)
	}
	v.spillCount = tx.spill.count
	return v
}

// scan yields the rows in [lower, upper) of the store under those of the run's own.
func (tx *Tx) scan(own *writeCursor, lower, upper []byte, reverse bool) iter.Seq2[[]byte, []byte] {
	return func(yield func(k, v []byte) bool) {
		v := tx.reader.snapshot
		if tx.reader.snapshot = nil; v == nil { // or another walk is under way
			v = tx.newSnapshot()
		}
		defer func() { tx.reuseSnapshot(v) }()
		counts := tx.reader.countSkipped
		tx.reader.countSkipped = false
		start := func() {
			own.setBounds(lower, upper)
			began := time.Now()
			v.pebble.countSkipped = counts
			v.seek(own, lower, upper, reverse)
			tx.noteReadTime(began)
		}
		for start(); ; {
			r := v.row()
			tx.reader.skipped += v.pebble.skipped
			v.pebble.skipped = 0
			if v.pebble.err != nil { // it may have had a row before this one
				broken("walk rows", v.pebble.err)
			}
			if r == nil {
				return
			}
			gone := !r.Here || v.layer > 0 && (tx.inRange(r.Key) || v.hasRangeDeletes && v.rangeDeleted(r.Key, v.layer))
			if gone {
				tx.reader.skipped++
			} else if !yield(r.Key, r.Value) {
				return
			}
			if v.spillCount == tx.spill.count {
				v.next()
				continue
			}
			// The run has committed rows ahead meanwhile. To go on with the old sight would keep in memory whatever is written from then on.
			if reverse {
				upper = bytes.Clone(r.Key)
			} else {
				lower = append(bytes.Clone(r.Key), 0)
			}
			next := tx.newSnapshot() // if that panics, v is closed once
			v.close()
			v = next
			start()
		}
	}
}

// FlushDB empties a database in constant time, in an exclusive run: it gets a new keyspace number, and
// the rows of the old one are set aside, or swept behind.
func (tx *Tx) FlushDB(db DB) {
	if !tx.opts.Exclusive {
		panic("store: FlushDB outside an exclusive run")
	}
	tx.flushID = 0
	tx.emptyDB(db)
}

func (tx *Tx) emptyDB(db DB) {
	tx.touchWatched(db)
	tx.notify(DB{}, nil, Everything)
	if !tx.releaseKeyspace(db) {
		return // nothing to leave behind
	}
	tx.setKeyspace(db.i, tx.ns.keyspace(Databases+tx.NewVersion()))
}

// releaseKeyspace is called for what a database has when it is about to get another keyspace. It reports false where the present one is empty, and can stay.
func (tx *Tx) releaseKeyspace(db DB) bool {
	old := db.ks
	for _, s := range [...]*rowSet{&tx.keys, &tx.others} {
		for i := range s.rows {
			if p := &s.rows[i]; p.dirty && bytes.HasPrefix(p.key, old.prefix) {
				*p = txRow{hash: p.hash, key: p.key, loaded: true, old: p.old}
			}
		}
	}
	for i := range tx.spill.versions {
		tx.spill.versions[i].referenced = tx.spill.versions[i].referenced && tx.spill.versions[i].ks != old // their garbage rows go with the rest
	}
	*tx.delta(old) = replog.Delta{Namespace: tx.ns.id, Keyspace: old.number} // of what the run has changed there nothing is left
	if old.keys.Load() == 0 && old.garbage.Load() == 0 {
		return false
	}
	if !tx.detach(db) {
		tx.dropNow(old)
	}
	return true
}

// setKeyspace gives a database another keyspace.
func (tx *Tx) setKeyspace(db int, ks *keyspace) {
	tx.write(systemRow(sysMapping, tx.ns.id, uint64(db)), appendNumber(nil, ks.number))
	tx.remap = append(slices.DeleteFunc(tx.remap, func(r remap) bool { return r.db == db }), remap{db, ks})
}

// SwapDB has two databases change places in constant time, in an exclusive run: each gets the other's keyspace.
func (tx *Tx) SwapDB(a, b DB) {
	if !tx.opts.Exclusive {
		panic("store: SwapDB outside an exclusive run")
	}
	if a.i == b.i {
		return
	}
	tx.touchWatched(a, b)
	tx.touchWatched(b, a)
	tx.notify(DB{}, nil, Everything)
	for _, r := range [...]remap{{a.i, b.ks}, {b.i, a.ks}} {
		tx.setKeyspace(r.db, r.ks)
	}
}

// FlushAll empties every database of the namespace, in an exclusive run.
func (tx *Tx) FlushAll() {
	if !tx.opts.Exclusive {
		panic("store: FlushAll outside an exclusive run")
	}
	tx.flushID = 0
	tx.notify(DB{}, nil, Everything)
	for i := range Databases {
		if db := tx.DB(i); db.ks.keys.Load() != 0 || db.ks.garbage.Load() != 0 || len(tx.keys.rows) > 0 {
			tx.emptyDB(db)
		}
	}
}
