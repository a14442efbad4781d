package store

import (
	"bytes"
	"iter"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/storage/liverows"
)

// NoRow is the old size of an index row that doesn't exist yet.
const NoRow = -1

// IndexRows is a transaction's access to the rows of one database's search indexes. Reads include the transaction's own writes. Other
// rows are current only if the transaction's locks protect them, so queries read through Snapshot.
type IndexRows struct {
	tx       *Tx
	db       DB
	snapshot bool
	reverse  bool
}

// Indexes returns the index rows of a database.
func Indexes(tx *Tx, db DB) IndexRows { return IndexRows{tx: tx, db: db} }

// Tx returns the transaction and the database.
func (r IndexRows) Tx() (*Tx, DB) { return r.tx, r.db }

// Stripe returns one of 1,024 numbers for a key. The key's lock also locks all other keys with that number.
func (r IndexRows) Stripe(key []byte) uint64 { return HashKey(r.db.i, key) % manyStripes }

// Yield calls the function Yield with the rows' transaction.
func (r IndexRows) Yield() { Yield(r.tx) }

// Elapsed returns the time since the transaction began.
func (r IndexRows) Elapsed() time.Duration {
	return r.tx.store.opts.Now().Sub(time.UnixMilli(r.tx.clock))
}

// rowKey returns the key of a row. It is valid until the next call.
func (r IndexRows) rowKey(kind byte, name []byte) []byte {
	x := &r.tx.indexes
	x.key = append(append(append(x.key[:0], r.db.ks.prefix...), kind), name...)
	return x.key
}

// Get returns the value of a row. It is valid until the next Get or ReadKey.
func (r IndexRows) Get(name []byte) ([]byte, bool) { return r.get(kindIndex, name) }

func (r IndexRows) get(kind byte, name []byte) ([]byte, bool) {
	key := r.rowKey(kind, name)
	if r.tx.indexes.wrote {
		if p := r.tx.others.findKey(key); p != nil && p.dirty {
			return p.value, p.exists
		}
	}
	if from := r.reader(); from.snapshot != nil {
		return from.snapshot.get(from, key)
	}
	return r.tx.readUncached(&r.tx.others, key)
}

// Scan yields the rows whose names are in [from, to). A nil bound is unlimited. The slices are valid until the next row.
func (r IndexRows) Scan(from, to []byte) iter.Seq2[[]byte, []byte] {
	return r.scan(kindIndex, from, to)
}

// Reversed returns the same rows, which Scan yields in descending order.
func (r IndexRows) Reversed() IndexRows {
	r.reverse = true
	return r
}

func (r IndexRows) scan(kind byte, from, to []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		lower, upper := r.bounds(kind, from, to)
		if bytes.Compare(lower, upper) >= 0 {
			return
		}
		var own ownWrites
		if r.tx.indexes.wrote {
			own = r.tx.openWriteCursor(&r.tx.others)
			defer own.close()
		}
		skip := len(r.db.ks.prefix) + 1
		yieldName := func(key, value []byte) bool { return yield(key[skip:], value) }
		if r.usesLiveRows() {
			r.scanLiveRows(own, liverows.Range{From: lower, To: upper}, yieldName)
		} else {
			r.reader().scan(own, lower, upper, r.reverse)(yieldName)
		}
	}
}

func (r IndexRows) bounds(kind byte, from, to []byte) (lower, upper []byte) {
	lower = slices.Concat(r.db.ks.prefix, []byte{kind}, from)
	if to == nil {
		kind++
	}
	return lower, slices.Concat(r.db.ks.prefix, []byte{kind}, to)
}

// Put writes a row. oldSize must be the length of its current value, or NoRow. Taking it from the caller saves a read.
func (r IndexRows) Put(name, value []byte, oldSize int) {
	r.write(kindIndex, name, value, true, oldSize)
}

// Delete deletes a row whose value has oldSize bytes.
func (r IndexRows) Delete(name []byte, oldSize int) { r.write(kindIndex, name, nil, false, oldSize) }

func (r IndexRows) write(kind byte, name, value []byte, exists bool, oldSize int) {
	growth := 0
	if oldSize != NoRow {
		growth -= len(name) + oldSize
	}
	if exists {
		growth += len(name) + len(value)
		r.tx.write(r.rowKey(kind, name), value)
	} else {
		r.tx.remove(r.rowKey(kind, name))
	}
	if kind == kindIndex && isPending(name) {
		r.tx.indexes.deferred = true
	}
	r.count(growth)
}

func (r IndexRows) count(growth int) {
	r.tx.counterDelta(r.db.ks).Bytes += int64(growth)
	r.tx.indexes.bytes += int64(growth)
	r.tx.indexes.wrote = true
}

// Growth returns the bytes that the transaction's index rows add to the namespace.
func (r IndexRows) Growth() int64 { return r.tx.indexes.bytes }

// deleteStepBytes bounds what one call of DeleteUnreachable reads.
const deleteStepBytes = 8 << 20

// DeleteUnreachable deletes the first rows with a prefix that nobody will read or write again, and reports whether these were all. Only an
// IndexJob may call it, once in a transaction.
func (r IndexRows) DeleteUnreachable(prefix []byte) (done bool) {
	end, rows, size := prefixEnd(prefix), 0, 0
	work := yieldBudget{yield: r.Yield}
	done = true
	for name, value := range r.Scan(prefix, end) {
		rows++
		if rows > sweepSubRows || size > deleteStepBytes {
			end, done = bytes.Clone(name), false
			break
		}
		size += len(name) + len(value)
		work.countRowAndYield(len(name) + len(value))
	}
	if rows > 0 {
		from, to := r.bounds(kindIndex, prefix, end)
		r.tx.ranges = append(r.tx.ranges, span{from, to})
		r.count(-size)
	}
	return done
}
