package store

import (
	"slices"
	"sync"
	"sync/atomic"
)

// watches holds a change counter, the stamp, for each key of a namespace that a session watches with WATCH. A stamp is
// read and written only under the key's lock or the lock of the whole namespace.
type watches struct {
	any  atomic.Bool // Whether any key is watched. Most commits only check that this is false.
	mu   sync.Mutex  // Guards keys, sets and watch.refs.
	keys map[watchKey]*watch
	sets int // The number of Watched sets that have keys.
}

// WatchCounts returns how many sessions watch keys of a namespace on this node, and how many distinct keys they watch.
func (s *Store) WatchCounts(namespace uint64) (sessions, keys int) {
	n := s.namespaces.find(namespace)
	if n == nil {
		return 0, 0
	}
	all := &n.watches
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.sets, len(all.keys)
}

type watchKey struct {
	db  int
	key string
}

type watch struct {
	refs  int
	stamp uint64
}

// Watched is the set of keys that one session watches with WATCH. It is tied to one Namespace of one opened Store, and
// to one replication epoch. The zero value is an empty set.
type Watched struct {
	ns    *Namespace
	epoch uint64
	keys  []watched
	index map[watchKey]struct{} // An index of keys, built once there are watchedFew of them.
	bytes int
}

// watchedFew is the number of keys from which duplicates are found with a map instead of a linear search.
const watchedFew = 16

type watched struct {
	watchKey
	of       *watch
	stamp    uint64
	expireMS int64 // When the key or its next hash field expires, in Unix milliseconds, or 0 for never.
}

// watchFrame is the approximate memory, in bytes, that a watched key takes in addition to its name.
const watchFrame = 240

// touchBytes is the memory that an element of txChanges.touched takes, including spare capacity.
const touchBytes = 16

// Len returns how many keys are watched.
func (w *Watched) Len() int { return len(w.keys) }

// Bytes returns the approximate memory that the watched keys take.
func (w *Watched) Bytes() int { return w.bytes }

// AppendHashes appends the HashKey of every key that is watched to dst.
func (w *Watched) AppendHashes(dst []uint64) []uint64 {
	for i := range w.keys {
		dst = append(dst, HashKey(w.keys[i].db, []byte(w.keys[i].key)))
	}
	return dst
}

// Watch adds a key, which need not exist, to the set. tx must have locked the key, and must not have written anything
// yet. If the set still has keys from another namespace, store or epoch, Changed will return true.
//
// For a hash, fieldMS is the time at which its next field expires, in Unix milliseconds, or 0 if none does. Fields that
// have expired already don't count as a change.
func (w *Watched) Watch(tx *Tx, db DB, key []byte, fieldMS int64) {
	ns := tx.ns
	if len(w.keys) == 0 {
		w.ns = ns
		w.epoch = tx.store.applied.Load().Epoch
	}
	if w.ns != ns {
		return // Changed will return true anyway, because the earlier keys belong to another Namespace.
	}
	k := watched{watchKey: watchKey{db.i, string(key)}}
	if w.has(k.watchKey) {
		return
	}
	tx.ChargeUntilEnd(len(key) + watchFrame) // After the transaction, this memory is charged to the session instead.
	if r, ok := tx.Get(db, key); ok {
		k.expireMS = earliest(r.ExpireMS, fieldMS)
	}
	all := &ns.watches
	all.mu.Lock()
	k.of = all.keys[k.watchKey]
	if k.of == nil {
		k.of = new(watch)
		if all.keys == nil {
			all.keys = make(map[watchKey]*watch)
		}
		all.keys[k.watchKey] = k.of
	}
	k.of.refs++
	if len(w.keys) == 0 {
		all.sets++
	}
	all.any.Store(true)
	all.mu.Unlock()
	k.stamp = k.of.stamp
	w.keys = append(w.keys, k)
	if w.index != nil {
		w.index[k.watchKey] = struct{}{}
	}
	w.bytes += len(key) + watchFrame
}

func (w *Watched) has(k watchKey) bool {
	if len(w.keys) < watchedFew {
		return slices.ContainsFunc(w.keys, func(o watched) bool { return o.watchKey == k })
	}
	if w.index == nil {
		w.index = make(map[watchKey]struct{}, 2*len(w.keys))
		for i := range w.keys {
			w.index[w.keys[i].watchKey] = struct{}{}
		}
	}
	_, ok := w.index[k]
	return ok
}

// Changed reports whether any watched key has been written or has expired since Watch. tx must have locked all watched
// keys.
func (w *Watched) Changed(tx *Tx) bool {
	if len(w.keys) == 0 {
		return false
	}
	if w.ns != tx.ns || w.epoch != tx.store.applied.Load().Epoch {
		return true // The change counters miss writes made in another store or under another primary.
	}
	for i := range w.keys {
		k := &w.keys[i]
		if k.stamp != k.of.stamp || k.expireMS != 0 && k.expireMS <= tx.now {
			return true
		}
	}
	return false
}

// MayChangeAtCommit reports whether tx may have uncommitted writes to a watched key, which Changed doesn't see.
func (w *Watched) MayChangeAtCommit(tx *Tx) bool {
	if !tx.isWritable() {
		return false
	}
	for i := range w.keys {
		k := &w.keys[i]
		tx.key = appendKeyRow(tx.key[:0], tx.DB(k.db).ks.prefix, []byte(k.key))
		if tx.keys.findKey(tx.key) != nil { // Every write begins by looking up its key's row.
			return true
		}
	}
	return false
}

// Release stops watching all keys and empties the set.
func (w *Watched) Release() {
	if len(w.keys) == 0 {
		return
	}
	all := &w.ns.watches
	all.mu.Lock()
	for i := range w.keys {
		k := &w.keys[i]
		k.of.refs--
		if k.of.refs == 0 {
			delete(all.keys, k.watchKey)
		}
	}
	all.sets--
	all.any.Store(len(all.keys) > 0)
	all.mu.Unlock()
	*w = Watched{}
}

// bumpWatches increments the change counter of each WATCHed key that the transaction has written. It must be called
// before the locks are released. Deleting an expired key doesn't count as a write, because Watched.Changed detects an
// expiry by comparing times.
func (tx *Tx) bumpWatches() {
	all := &tx.ns.watches
	if !all.any.Load() {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for i := range tx.keys.rows {
		p := &tx.keys.rows[i]
		if !p.dirty || p.quiet {
			continue
		}
		k, _ := parseRowKey(p.key)
		all.bump(tx.ns.databaseOf(k.ks), k.rest)
	}
	// Overwriting a collection's member with a value of the same size doesn't change the key's main row, so written
	// members must be checked too. Deleting a member always changes the main row.
	for i := range tx.others.rows {
		p := &tx.others.rows[i]
		if k, ok := parseRowKey(p.key); ok && p.dirty && p.exists && k.ns != 0 && (k.kind == kindMember || k.kind == kindScore) {
			name, _ := k.userKey()
			all.bump(tx.ns.databaseOf(k.ks), name)
		}
	}
	for _, w := range tx.changes.touched {
		w.stamp++
	}
}

// bump increments a key's change counter if a session watches the key. The caller must hold all.mu.
func (all *watches) bump(db int, key []byte) {
	if w := all.keys[watchKey{db, string(key)}]; w != nil {
		w.stamp++
	}
}

// databaseOf returns the database that is currently mapped to the keyspace with the given number, or -1 if there is
// none.
func (n *Namespace) databaseOf(number uint64) int {
	for i := range n.dbs {
		// A database that hasn't been used yet is nil, and maps to the keyspace with its own number.
		if ks := n.dbs[i].Load(); ks != nil && ks.number == number || ks == nil && uint64(i) == number {
			return i
		}
	}
	return -1
}

// SignalModifiedKey reports a key as written to WATCH and to the listener, without changing it. Redis does the same when a command
// writes the value that a key already has.
func (tx *Tx) SignalModifiedKey(db DB, key []byte) {
	tx.notify(db, key, Written)
	all := &tx.ns.watches
	if !all.any.Load() {
		return
	}
	tx.ChargeUntilEnd(touchBytes)
	all.mu.Lock()
	defer all.mu.Unlock()
	if w := all.keys[watchKey{db.i, string(key)}]; w != nil {
		tx.changes.touched = append(tx.changes.touched, w)
	}
}

// touchWatched makes the commit invalidate WATCHes on a database whose contents are replaced. dbs[0] is that database,
// and any further argument holds its new contents. A watched key is invalidated if it exists in the old or the new
// contents.
func (tx *Tx) touchWatched(dbs ...DB) {
	all := &tx.ns.watches
	if !all.any.Load() {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for k, w := range all.keys {
		if k.db != dbs[0].i {
			continue
		}
		for _, db := range dbs {
			if _, exists := tx.Get(db, []byte(k.key)); exists {
				tx.changes.touched = append(tx.changes.touched, w)
				break
			}
		}
	}
}

// bumpAll increments the change counter of every watched key.
func (all *watches) bumpAll() {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, w := range all.keys {
		w.stamp++
	}
}
