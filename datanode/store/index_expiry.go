package store

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
)

// expiryPosition is a place in a keyspace's expiry index. It needs the key, because any number of keys may have one time.
type expiryPosition struct {
	ms  int64
	key []byte // Never modified.
	due int    // The due rows that were seen from here on, up to manyDueKeys.
}

// lowerTo moves the position before all rows with the time ms, unless it is earlier.
func (p *expiryPosition) lowerTo(ms int64) {
	if ms <= p.ms {
		*p = expiryPosition{ms: ms}
	}
}

// expiryFloor is a lower bound for the rows in a keyspace's expiry index. It lets queries skip the tombstones at the start of
// that index. The sweeper's cursor can't do that, because it doesn't move on replicas, and may be ahead of a snapshot.
// applyState.mu guards the fields.
type expiryFloor struct {
	expiryPosition
	foundIn       uint64 // The snapshot in which the first row was at this position, or 0.
	raising       bool   // A query is looking for the first row in its snapshot.
	earliestAdded int64  // The earliest time among the rows that were added after that snapshot.
}

func (f *expiryFloor) rowAdded(ms int64) {
	f.lowerTo(ms)
	f.earliestAdded = min(f.earliestAdded, ms)
}

// readExpiryFloor copies the keyspace's floor, and reports whether the caller must call raiseExpiryFloor. The caller holds applyState.mu.
func (q *indexSnapshot) readExpiryFloor() (raise bool) {
	ks := q.keyspace
	f := &ks.indexes.expiry
	if ks.expires.Load() == 0 && ks.timed.Load() == 0 {
		f.expiryPosition = expiryPosition{ms: math.MaxInt64}
	}
	q.expiryFrom = f.expiryPosition
	isExact := f.due > 0 && f.foundIn >= ks.indexes.lastWrite.Load()
	if f.ms > q.tx.now || f.raising || isExact {
		return false
	}
	f.raising = true
	f.earliestAdded = math.MaxInt64
	return true
}

const (
	// expiryLookaheadMS bounds the search for the first row, because the tombstones of changed expiry times lie in the future.
	expiryLookaheadMS = 1000
	// floorKeyBytesMax bounds the part of a key that a floor retains.
	floorKeyBytesMax = 256
	manyDueKeys      = 16
)

func (q *indexSnapshot) raiseExpiryFloor() {
	var foundIn uint64
	defer func() {
		f, mu := &q.keyspace.indexes.expiry, &q.tx.store.applier.mu
		mu.Lock()
		defer mu.Unlock()
		f.expiryPosition = q.expiryFrom
		f.lowerTo(f.earliestAdded)
		f.foundIn = foundIn
		f.raising = false
	}()
	first := expiryPosition{ms: q.tx.now + expiryLookaheadMS}
	for ms, key := range q.expiries(q.keyspace, 0, first.ms) {
		if first.due == 0 {
			first = expiryPosition{ms: ms, key: bytes.Clone(key[:min(len(key), floorKeyBytesMax)])}
			foundIn = q.view.index
		}
		if ms > q.tx.now || first.due == manyDueKeys {
			break
		}
		first.due++
	}
	q.expiryFrom = first
}

// expiries yields the time and the key of each row of the expiry index in [start, end).
func (q *indexSnapshot) expiries(ks *keyspace, start, end int64) iter.Seq2[int64, []byte] {
	return func(yield func(int64, []byte) bool) {
		from := expiryPosition{ms: start}
		if ks == q.keyspace && q.expiryFrom.ms >= start {
			from = q.expiryFrom
		}
		if from.ms >= end {
			return
		}
		lower, upper := appendExpiryRow(nil, ks.prefix, from.ms, from.key), appendExpiryRow(nil, ks.prefix, end, nil)
		for k := range q.tx.scan(ownWrites{}, lower, upper, false) {
			if !yield(int64(binary.BigEndian.Uint64(k[len(ks.prefix)+1:])), k[len(upper):]) {
				return
			}
		}
	}
}

// EstimateDueKeys reads no row. none means that DueKeys yields nothing, and many that it probably yields manyDueKeys or more.
func (r IndexRows) EstimateDueKeys() (none, many bool) {
	q := r.tx.indexes.snapshot
	if q.keyspace != r.db.ks {
		return false, false
	}
	return q.expiryFrom.ms > r.tx.now, q.expiryFrom.due >= manyDueKeys
}

// DueKeys yields the keys of a snapshot that have expired, or have expired fields, and that the sweeper hasn't reached yet. They are
// still in the indexes. The transaction may have replaced some of them.
func (r IndexRows) DueKeys(yield func(key []byte) bool) { r.DueKeysAfter(0)(yield) }

// DueKeysAfter is like DueKeys, without the keys that were due already at a time in Unix milliseconds.
func (r IndexRows) DueKeysAfter(ms int64) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, key := range r.tx.indexes.snapshot.expiries(r.db.ks, ms+1, r.tx.now+1) {
			if !yield(key) {
				return
			}
		}
	}
}
