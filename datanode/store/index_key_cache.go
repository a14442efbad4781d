package store

import (
	"bytes"
	"slices"

	"github.com/atolldb/atoll/datanode/store/internal/cache/listcache"
)

// IndexKeyCache caches a value that queries derive from the keys that a database's indexes cover, such as the set of expired
// documents. The store logs which of these keys change, so that a query can patch the value of another snapshot.
type IndexKeyCache[T any] struct {
	Rows IndexRows // A snapshot.
	Name string    // Tells apart the values of one database.
}

func (c IndexKeyCache[T]) variant() listcache.Variant {
	return listcache.Variant{Name: c.Name, Generation: c.Rows.tx.ns.cacheGeneration.Load()}
}

// Watch starts the log of changed keys, which ends when the value is evicted. Call it before building a value. It returns the size
// that the value should stay below.
func (c IndexKeyCache[T]) Watch() (bytesMax int) {
	s, ks := c.Rows.tx.store, c.Rows.db.ks
	s.applier.mu.Lock()
	defer s.applier.mu.Unlock()
	if !slices.Contains(ks.ns.loggedKeyspaces, ks) {
		ks.ns.loggedKeyspaces = append(ks.ns.loggedKeyspaces, ks)
	}
	return s.indexing.lists.WatchKeys(ks.prefix, ks.indexes.lastWrite.Load())
}

// Load returns the value, or nil, and the keys that may differ between its snapshot and this one. Neither may be modified.
func (c IndexKeyCache[T]) Load() (value *T, changed []string) {
	r := c.Rows
	return listcache.Load[T](r.tx.store.indexing.lists, r.db.ks.prefix, c.variant(), r.reader().snapshot.index)
}

// Store caches the value for this snapshot. size is its memory in bytes.
func (c IndexKeyCache[T]) Store(value *T, size int) {
	r := c.Rows
	listcache.Store(r.tx.store.indexing.lists, r.db.ks.prefix, c.variant(), r.reader().snapshot.index, value, size)
}

// Uncommitted returns the covered keys that the transaction itself has written, which the log lacks. It returns false if the
// transaction must not use the cache, because it has written too many keys or has changed a definition.
func (c IndexKeyCache[T]) Uncommitted() (keys []string, ok bool) {
	tx, prefix := c.Rows.tx, c.Rows.db.ks.prefix
	if tx.indexes.schemaChanged || tx.purged {
		return nil, false
	}
	for i := range tx.keys.rows {
		p := &tx.keys.rows[i]
		if p.search == 0 || !bytes.HasPrefix(p.key, prefix) {
			continue
		}
		if len(keys) == ownRowsMax {
			return nil, false
		}
		tx.ChargeWorking(len(p.key))
		keys = append(keys, string(p.key[len(prefix)+1:]))
	}
	return keys, true
}

// endKeyLog is called when a namespace forgets a keyspace, whose prefix may come back with a move. The caller holds applyState.mu.
func (x *indexing) endKeyLog(ks *keyspace) {
	if i := slices.Index(ks.ns.loggedKeyspaces, ks); i >= 0 {
		ks.ns.loggedKeyspaces = slices.Delete(ks.ns.loggedKeyspaces, i, i+1)
		x.lists.UnwatchKeys(ks.prefix)
	}
}

// logChangedKey is called for each row that a log entry changes in a namespace with loggedKeyspaces.
func (x *indexing) logChangedKey(n *Namespace, k *rowKey, index uint64) {
	i := slices.IndexFunc(n.loggedKeyspaces, func(ks *keyspace) bool { return bytes.Equal(ks.prefix, k.prefix) })
	if i < 0 || k.kind != kindKey && !isSub(k.kind) {
		return
	}
	key, _ := k.userKey()
	if known := n.loggedKeyspaces[i].indexes.coverage.Load(); known != nil && !known.includes(key) {
		return
	}
	if !x.lists.KeyChanged(k.prefix, key, index) {
		n.loggedKeyspaces = slices.Delete(n.loggedKeyspaces, i, i+1)
	}
}
