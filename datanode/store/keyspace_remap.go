package store

import (
	"bytes"
	"slices"

	"github.com/atolldb/atoll/datanode/replog"
)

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
