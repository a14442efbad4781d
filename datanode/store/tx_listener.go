package store

import (
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// Change is what has happened to a key.
type Change uint8

// The changes.
const (
	Written Change = iota // it has another value, or another expiry
	Deleted               // it is gone, and may have run out before
	// Ended says that a read has found it run out. Its row is still there, so that this may be said again, and Deleted follows.
	Ended
	// Everything says that any key of the namespace may have changed; none is named.
	Everything
)

// Listener is told of keys that change, by their names, whatever their database. It keeps nothing of key. The key's locks are held, and what
// has changed may not have been committed yet.
type Listener func(key []byte, what Change)

// txChanges holds the listener and the watches that are notified of a transaction's changes.
type txChanges struct {
	listener Listener // May be nil.
	lastKey  []byte   // A copy of the key that the listener was last given.
	touched  []*watch // Watches to invalidate at commit although their key rows weren't written.
}

// Listen has l told of what the run does from now on, until End.
func (tx *Tx) Listen(l Listener) { tx.changes.listener = l }

// ListenForAll has those told of what the run does whom a replica tells of entries, since no session has the run. The caller calls done once the run is
// committed, before End.
func (tx *Tx) ListenForAll() (done func()) {
	if tx.store.opts.Listeners == nil {
		return func() {}
	}
	of, done := tx.store.opts.Listeners()
	if of == nil {
		return func() {}
	}
	tx.Listen(of(tx.ns.id))
	return done
}

// changeBytes is the memory that a listener needs for a change beside the key, about.
const changeBytes = 32

// notify tells of a change, if somebody listens. That gets a copy of the name, or every caller's would have to be on the heap.
func (tx *Tx) notify(db DB, key []byte, what Change) {
	if tx.changes.listener != nil && db.i != functionsDB {
		if string(key) != string(tx.changes.lastKey) { // listeners note a key once for all of its rows
			tx.Keep(len(key) + changeBytes)
		}
		tx.changes.lastKey = append(tx.changes.lastKey[:0], key...)
		tx.changes.listener(tx.changes.lastKey, what)
	}
}

// notifyIfExpired tells what a read has found to have changed by itself: the key has run out, or fields of a hash have.
func (tx *Tx) notifyIfExpired(db DB, key []byte, r *Row) {
	switch {
	case tx.changes.listener == nil:
	case r.expired(tx.now):
		tx.notify(db, key, Ended)
	case r.NextMS != 0 && r.NextMS <= tx.now:
		tx.notify(db, key, Written)
	}
}

// notifyReplicaListeners tells those who listen what an entry is about to change on a replica. Its rows' locks are held: who has begun to listen before
// reading a key is either told here, or has read the new value.
func (s *Store) notifyReplicaListeners(payload []byte) error {
	if s.opts.Listeners == nil {
		return nil
	}
	of, done := s.opts.Listeners()
	if of == nil {
		return nil
	}
	defer done()
	r := batchrepr.Read(payload)
	for {
		kind, key, _, ok, err := r.Next()
		if err != nil || !ok {
			return err
		}
		k, good := parseRowKey(key)
		set := kind == pebble.InternalKeyKindSet
		switch {
		case !good || kind == pebble.InternalKeyKindRangeDelete || k.ns != 0 && k.ks == functionsDB:
		case k.ns == 0:
			if ns, _, ok := decodeNumber(k.rest); ok && set && k.kind == sysMapping {
				of(ns)(nil, Everything)
			}
		case k.kind == kindKey && !set:
			of(k.ns)(k.rest, Deleted)
		case k.kind == kindKey:
			of(k.ns)(k.rest, Written)
		case k.kind == kindMember && set: // another value of the same size leaves the key's own row as it is
			name, version := k.userKey()
			if _, invisible := s.replica.locks.invisible[version]; !invisible && name != nil {
				of(k.ns)(name, Written)
			}
		}
	}
}
