package store

// functionsDB is the database that holds a namespace's functions, behind those with numbers. No command on keys reaches it: they name
// databases below Databases, and FLUSHALL empties these. Its rows are those of strings, in a keyspace of their own, whose number is never given
// to an emptied database. So they are replicated, saved, compared, checked and purged as all others are, and a program that knows nothing of
// functions keeps them without showing them.
//
// A run that changes functions has the namespace for itself, and so has a replica's applier (apply_locks.go). Every other run therefore sees
// the functions stay as they are until it ends, without any lock of its own.
const functionsDB = Databases

// txFunctions is a transaction's private view of the value that Derive caches.
type txFunctions struct {
	changed bool // The transaction has changed a function, so the namespace's cached value doesn't apply.
	derived any
}

// Functions returns the database that holds the namespace's functions. Only an exclusive run may change it.
func (tx *Tx) Functions() DB { return DB{tx.ns.keyspace(functionsDB), functionsDB} }

// Derived returns what Derive was given last, nil if a function has changed since. It costs a call next to nothing to ask.
func (tx *Tx) Derived() any {
	switch {
	case tx.functions.changed:
		return tx.functions.derived
	case tx.purged:
		return nil
	}
	return tx.ns.Derived()
}

// Derived is what the transaction that begins next will probably find.
func (n *Namespace) Derived() any {
	if v := n.derived.Load(); v != nil {
		return *v
	}
	return nil
}

// Derive keeps what somebody has made of the namespace's functions as the run sees them, until one of them changes. What a run has made of
// changes of its own is kept for that run alone until it commits.
func (tx *Tx) Derive(v any) {
	if tx.functions.changed {
		tx.functions.derived = v
	} else if !tx.purged {
		tx.ns.derived.Store(&v)
	}
}

// publishDerived is called after a commit, which has cleared the namespace's derived value if it changed functions. The run still has the namespace to
// itself, so what it derived after its last change is current.
func (tx *Tx) publishDerived() {
	if tx.functions.derived != nil {
		v := tx.functions.derived
		tx.ns.derived.Store(&v)
	}
}

// changesFunctions is called before a row of functions is put or deleted.
func (tx *Tx) changesFunctions() {
	if !tx.opts.Exclusive {
		panic("store: functions changed outside an exclusive run")
	}
	tx.functions.changed, tx.functions.derived = true, nil
}
