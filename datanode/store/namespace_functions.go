package store

// functionsDB is the number of the hidden database, and of the keyspace, that holds a namespace's Redis functions. No
// key command can reach it, because commands, including FLUSHALL, only use databases below Databases. FLUSHDB never
// assigns this keyspace number either. Functions are stored as ordinary string rows, so they are replicated, backed up,
// verified and purged like all other rows, and an older release without functions preserves them without exposing them.
//
// A transaction that changes functions locks the whole namespace, and so does a replica's applier (apply_locks.go). All
// other transactions can therefore read functions without taking a further lock.
const functionsDB = Databases

// txFunctions is a transaction's private view of the value that Derive caches.
type txFunctions struct {
	changed bool // The transaction has changed a function, so the namespace's cached value doesn't apply.
	derived any
}

// Functions returns the hidden database that holds the namespace's functions. Only an exclusive transaction may change
// it.
func (tx *Tx) Functions() DB { return DB{tx.ns.keyspace(functionsDB), functionsDB} }

// Derived returns the value that was last passed to Derive, or nil if a function has changed since then. It is cheap
// enough to call for every command.
func (tx *Tx) Derived() any {
	switch {
	case tx.functions.changed:
		return tx.functions.derived
	case tx.purged:
		return nil
	}
	return tx.ns.Derived()
}

// Derived returns the namespace's cached value (see Tx.Derive) without taking a lock. The result is only a hint,
// because a function may change before the caller's next transaction begins.
func (n *Namespace) Derived() any {
	if v := n.derived.Load(); v != nil {
		return *v
	}
	return nil
}

// Derive caches a value that the caller has computed from the namespace's functions, such as their compiled form, until
// a function changes. If the transaction has itself changed a function, other transactions see the value only after the
// commit.
func (tx *Tx) Derive(v any) {
	if tx.functions.changed {
		tx.functions.derived = v
	} else if !tx.purged {
		tx.ns.derived.Store(&v)
	}
}

// publishDerived shares the transaction's private derived value after a commit that changed functions and thus cleared
// the namespace's value. The transaction still holds the exclusive lock, so a value that it derived after its last
// change is current.
func (tx *Tx) publishDerived() {
	if tx.functions.derived != nil {
		v := tx.functions.derived
		tx.ns.derived.Store(&v)
	}
}

// changesFunctions must be called before a row in the functions database is written or deleted.
func (tx *Tx) changesFunctions() {
	if !tx.opts.Exclusive {
		panic("store: functions changed outside an exclusive transaction")
	}
	tx.functions.changed, tx.functions.derived = true, nil
}
