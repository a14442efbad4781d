package store

import "github.com/atolldb/atoll/datanode/internal/limit/work"

// GetForRename is like Tx.Get for a key that the caller then deletes.
func GetForRename(tx *Tx, db DB, key []byte) (Row, bool) {
	tx.reader.renaming = true
	defer func() { tx.reader.renaming = false }()
	return tx.Get(db, key)
}

// GetIfSpread returns the row of a key whose value is spread. It avoids reading the row of any other value.
func GetIfSpread(tx *Tx, db DB, key []byte) (r Row, spread bool) {
	if p := tx.peekKeyRow(db, key); p.exists && p.loaded {
		r.mustDecode(p.value)
	}
	if !r.Spread || r.expired(tx.now) {
		return Row{}, false
	}
	return r, true
}

// PutRenamed writes the row of the key from, which must be live and not spread, to the key to. Unlike Tx.Put, it usually doesn't
// copy the row, so the caller must delete from next.
func PutRenamed(tx *Tx, fromDB DB, from []byte, toDB DB, to []byte) {
	source := tx.loadKeyRow(fromDB, from)
	value := source.value
	if source.cached == borrowed { // The transaction isn't charged for that memory.
		var r Row
		r.mustDecode(value)
		tx.Put(toDB, to, r)
		return
	}
	source.reusable = false
	tx.opts.Work.Spend(work.WrittenRow + work.Copy(len(value)))
	if toDB.i == functionsDB {
		tx.invalidateFunctionIndex()
	}
	p := tx.peekKeyRow(toDB, to)
	if p.exists && p.loaded {
		tx.discardOldValue(toDB, to, p.value, false, 0)
	}
	tx.setKeyRow(p, value, false)
	tx.notify(toDB, to, Written)
}
