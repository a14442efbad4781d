package store

// Index returns the database's number in its namespace.
func (db DB) Index() int { return db.i }

// State is what there is of a key.
type State uint8

// The states.
const (
	Missing State = iota
	Live
	Expired // its time has run out, and it was not deleted yet
	Emptied // a hash that is still there, while the time of all its fields has run out
)

// State reads no value that an overwrite wouldn't.
func (tx *Tx) State(db DB, key []byte) State {
	p := tx.peek(db, key)
	if !p.exists {
		return Missing
	}
	var r Row
	if p.loaded {
		r.mustDecode(p.value)
	} else {
		r.ExpireMS = p.old.ExpireMS
	}
	tx.notifyIfExpired(db, key, &r)
	return r.state(tx.now)
}

// FieldsEnded counts fields of hashes that the run removes since their time has run out.
func (tx *Tx) FieldsEnded(n int) { tx.expired.fields += n }

// Await makes a run that was committed as Async as durable as d says. It gives up the run's locks: what must happen under
// them comes between the two. Meanwhile others may read what isn't on the disk yet, and write over it: should it be lost,
// theirs is too, since the log is one. A hot key would otherwise take one write for each fsync, and what large values hold
// would make others wait for this one's.
func (tx *Tx) Await(d Durability) error {
	if d == Later {
		return nil
	}
	index := uint64(0)
	if d != Async {
		index = tx.RestsOn()
	}
	if tx.index == 0 {
		d |= Seen
	}
	if tx.store.IsSettled(index, d) {
		return nil
	}
	tx.release()
	return tx.store.Settled(index, d)
}

// RestsOn returns the entry that has to be Settled before anyone is told what a committed run has done or found; 0 if there is none. Where entries are
// promised to outlive the primary, a run also rests on what it has read of them. Else a writing run that has changed nothing rests on the last entry, which
// may have made what it has found.
func (tx *Tx) RestsOn() uint64 {
	switch {
	case tx.index != 0:
		return tx.index
	case tx.durability >= Replicated:
		return tx.dependsOn
	case tx.opts.Write:
		return tx.store.applied.Load().Index
	}
	return 0
}
