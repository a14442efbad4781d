package store

import (
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// Change is the kind of change that a Listener is notified of.
type Change uint8

// The kinds of changes.
const (
	Written Change = iota // The key has a new value or a new expiry time.
	Deleted               // The key was deleted. It may have expired before that.
	// Ended means that a read found the key expired. The key's row still exists, so Ended may be reported again, and
	// Deleted follows when the row is removed.
	Ended
	// Everything means that any key of the namespace may have changed. The listener's key argument is nil.
	Everything
)

// Listener is called with the name of each key that changes, in any database of the namespace. It must not retain key.
// It is called with the key's lock held, possibly before the change is committed.
type Listener func(key []byte, what Change)

// txChanges holds the listener and the watches that are notified of a transaction's changes.
type txChanges struct {
	listener Listener // May be nil.
	lastKey  []byte   // A copy of the key that the listener was last given.
	touched  []*watch // WATCHed keys to invalidate at commit, although their rows weren't written.
}

// SetListener makes the transaction report its changes to l, from now until End.
func (tx *Tx) SetListener(l Listener) { tx.changes.listener = l }

// UseStoreListeners makes the transaction report its changed keys to Options.Listeners, as a replica does when it applies an
// entry. It is for transactions that don't belong to a client session. The caller must call done after Commit and
// before End.
func (tx *Tx) UseStoreListeners() (done func()) {
	if tx.store.opts.Listeners == nil {
		return func() {}
	}
	of, done := tx.store.opts.Listeners()
	if of == nil {
		return func() {}
	}
	tx.SetListener(of(tx.ns.id))
	return done
}

// changeBytes is the approximate memory that a listener needs for each change, in addition to the key.
const changeBytes = 32

// notify reports a write to the search indexes and to the listener.
func (tx *Tx) notify(db DB, key []byte, what Change) {
	if what != Everything && (tx.indexes.schemaChanged || db.ks.indexes.coverage.Load() != &tx.store.indexing.none) {
		Indexes(tx, db).noteChange(key)
	}
	tx.notifyListener(db, key, what)
}

// notifyListener reports a change to the listener, if there is one. The listener gets a copy of key, because passing key itself
// would make it escape to the heap in every caller.
func (tx *Tx) notifyListener(db DB, key []byte, what Change) {
	if tx.changes.listener != nil && db.i != functionsDB {
		if string(key) != string(tx.changes.lastKey) { // Listeners record a key only once, however many of its rows change.
			tx.ChargeUntilEnd(len(key) + changeBytes)
		}
		tx.changes.lastKey = append(tx.changes.lastKey[:0], key...)
		tx.changes.listener(tx.changes.lastKey, what)
	}
}

// notifyIfExpired notifies the listener if a row that was just read has expired, or is a hash with expired fields.
func (tx *Tx) notifyIfExpired(db DB, key []byte, r *Row) {
	switch {
	case tx.changes.listener == nil:
	case r.expired(tx.now):
		tx.notifyListener(db, key, Ended)
	case r.NextMS != 0 && r.NextMS <= tx.now:
		tx.notifyListener(db, key, Written)
	}
}

// notifyReplicaListeners reports to Options.Listeners the keys that a log entry is about to change on a replica. The
// caller holds the locks of these keys. So if a client starts listening and then reads a key, it either gets a
// notification or reads the new value.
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
		// Overwriting a collection's member with a value of the same size doesn't change the key's main row, so writes
		// to members must be reported too.
		case k.kind == kindMember && set:
			name, version := k.userKey()
			if _, invisible := s.replica.locks.invisible[valueID{k.ns, version}]; !invisible && name != nil {
				of(k.ns)(name, Written)
			}
		}
	}
}
