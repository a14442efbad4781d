package store

// functionsDB is the number of the hidden database that holds a namespace's Redis functions. It is also the number of
// that database's keyspace, which FLUSHDB never assigns. No key command can reach the functions, because commands,
// including FLUSHALL, only use databases below Databases.
//
// Functions are stored as ordinary string rows, so they are replicated, backed up, verified and deleted like all other
// rows. An older release without functions preserves these rows without exposing them.
//
// A change to a function locks the whole namespace, on the primary and on replicas. All other transactions can
// therefore read functions without taking a further lock.
const functionsDB = Databases

// txFunctions holds a transaction's private index of the namespace's Redis functions, once the transaction has changed
// a function. Other transactions must not see that index before the commit.
type txFunctions struct {
	changed bool // The transaction has changed a function, so the namespace's cached value doesn't apply.
	derived any
}

// FunctionsDB returns the hidden database that holds the namespace's functions. Only an exclusive transaction may change
// it.
func (tx *Tx) FunctionsDB() DB { return DB{tx.ns.keyspace(functionsDB), functionsDB} }

// FunctionIndex returns the cached index of the namespace's Redis functions, as last passed to SetFunctionIndex. It returns nil if a
// function has changed since then. It is cheap enough to call for every command.
func (tx *Tx) FunctionIndex() any {
	switch {
	case tx.functions.changed:
		return tx.functions.derived
	case tx.purged:
		return nil
	}
	return tx.ns.FunctionIndex()
}

// FunctionIndex returns the cached index of the namespace's Redis functions, or nil, without taking a lock. The result is
// only a hint, because a function may change before the caller's next transaction begins.
func (n *Namespace) FunctionIndex() any {
	if v := n.derived.Load(); v != nil {
		return *v
	}
	return nil
}

// SetFunctionIndex caches v, an index that the caller has built of the namespace's Redis functions, until a function changes. The
// store treats v as opaque. If the transaction has itself changed a function, other transactions see v only after the
// commit.
func (tx *Tx) SetFunctionIndex(v any) {
	if tx.functions.changed {
		tx.functions.derived = v
	} else if !tx.purged {
		tx.ns.derived.Store(&v)
	}
}

// publishFunctionIndex shares this transaction's private index of the namespace's Redis functions with other transactions. It
// is called after the commit, which clears the shared index if a function has changed. The transaction still locks the
// whole namespace, so the functions can't have changed again.
func (tx *Tx) publishFunctionIndex() {
	if tx.functions.derived != nil {
		tx.ns.derived.Store(new(tx.functions.derived))
	}
}

// invalidateFunctionIndex must be called before a row in the functions database is written or deleted.
func (tx *Tx) invalidateFunctionIndex() {
	tx.mustBeExclusive("functions changed")
	tx.functions.changed = true
	tx.functions.derived = nil
}
