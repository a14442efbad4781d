package store

import (
	"slices"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/txn/writeindex"
)

// FlushDB empties a database in constant time, by pointing it at a new, empty keyspace (a range of row keys). The old
// rows are either retained for a grace period or deleted in the background. The transaction must lock the whole
// namespace.
func (tx *Tx) FlushDB(db DB) {
	tx.mustBeExclusive("FlushDB")
	tx.flushID = 0
	tx.emptyDB(db)
}

func (tx *Tx) emptyDB(db DB) {
	tx.touchWatched(db)
	tx.notify(DB{}, nil, Everything)
	if !tx.detachOrDropKeyspace(db) {
		return // The keyspace is already empty, so the database keeps it.
	}
	tx.setKeyspace(db.i, tx.ns.keyspace(Databases+tx.NewCollectionVersion()))
}

// detachOrDropKeyspace prepares db for being pointed at another keyspace. It discards the transaction's pending writes to
// the current keyspace. That keyspace is then either retained for a grace period or marked for deletion. If it is
// empty and not retained, detachOrDropKeyspace returns false, and the database may keep it.
func (tx *Tx) detachOrDropKeyspace(db DB) bool {
	old := db.ks
	for _, s := range [...]*rowSet{&tx.keys, &tx.others} {
		tx.eachWriteSetRow(s, old.prefix, prefixEnd(old.prefix), writeindex.Written|writeindex.Deleted, func(p *txRow) {
			s.markChanged(p)
			*p = txRow{hash: p.hash, key: p.key, loaded: true, old: p.old}
		})
	}
	tx.growth.discardKeyspace(old.number)
	for i := range tx.spill.versions {
		// The transaction may already have committed parts of large values to the old keyspace. These values will never
		// be completed, so their parts stay marked as garbage and are deleted with the keyspace.
		tx.spill.versions[i].referenced = tx.spill.versions[i].referenced && tx.spill.versions[i].ks != old
	}
	Indexes(tx, db).discardWrites()
	// Reset the counter changes, because the pending writes were discarded.
	*tx.counterDelta(old) = replog.Delta{Namespace: tx.ns.id, Keyspace: old.number}
	if tx.detachKeyspace(db) {
		return true
	}
	if old.isEmpty() && old.garbage.Load() == 0 {
		return false
	}
	tx.dropKeyspace(old)
	return true
}

// setKeyspace points a database at another keyspace, that is, at another range of row keys.
func (tx *Tx) setKeyspace(db int, ks *keyspace) {
	tx.write(systemRow(sysMapping, tx.ns.id, uint64(db)), appendNumber(nil, ks.number))
	tx.remap = append(slices.DeleteFunc(tx.remap, func(r remap) bool { return r.db == db }), remap{db, ks})
}

// SwapDB swaps the contents of two databases in constant time, by exchanging the key ranges that they point at. The
// transaction must lock the whole namespace.
func (tx *Tx) SwapDB(a, b DB) {
	tx.mustBeExclusive("SwapDB")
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

// FlushAll empties every database of the namespace. The transaction must be exclusive.
func (tx *Tx) FlushAll() {
	tx.mustBeExclusive("FlushAll")
	tx.flushID = 0
	tx.notify(DB{}, nil, Everything)
	for i := range Databases {
		if db := tx.DB(i); !db.ks.isEmpty() || db.ks.garbage.Load() != 0 || len(tx.keys.rows) > 0 || tx.indexes.wrote || tx.sharesFlush(db) {
			tx.emptyDB(db)
		}
	}
}
