package store

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/rowcache"
	"github.com/cespare/xxhash/v2"
)

// Durability is when Commit returns.
type Durability uint8

// The durabilities.
const (
	Async        Durability = iota // written to the kernel; fsynced within a second
	Local                          // fsynced on this node
	Replicated                     // every member of the group's in-sync set has it
	Durable                        // they have fsynced it
	Durabilities                   // so many

	// Later has Commit and Await wait for nothing: their caller has the reply wait for what it RestsOn, by Settled.
	Later Durability = 0x40
	// Seen is added to the durability of an entry that was only read.
	Seen Durability = 0x80
)

// TxOptions says what a transaction will touch.
type TxOptions struct {
	Write     bool     // a read-only run takes stripes shared, and must not write
	Exclusive bool     // takes the namespace's gate exclusively; Hashes is ignored
	Hashes    []uint64 // HashKey of every key that the commands name; Begin changes the slice
	Revision  uint64   // of the view by which the run was let in; replicas need it before they show the effects
	Frees     bool     // it isn't there to add data: a disk that is short of room takes it
	Gathered  bool     // it holds what many connections have sent: Commit need not wait for more of it
	Bytes     int      // of the commands
	Script    bool     // it may keep its locks for as long as scripts may take
	Walks     bool     // it reads keys that Hashes doesn't have
	Patient   bool     // it waits for a script's locks as long as that takes; else Begin gives up after a few milliseconds
	// Waits, if not nil, is called before the run waits for another one or for Pebble, and after a read that took long.
	Waits func()
	// Memory is charged for what the run holds; nil: nothing is charged.
	Memory *budget.Account

	freed chan struct{} // see Tx.Freed
}

func (r *TxOptions) beforeWait() {
	if r.Waits != nil {
		r.Waits()
	}
}

// acquire takes one of a bounded number of places.
func (r *TxOptions) acquire(places chan struct{}) {
	select {
	case places <- struct{}{}:
	default:
		r.beforeWait()
		places <- struct{}{}
	}
}

// Tx is the transaction of one run: one or more commands of one session. The zero value is ready, and
// one Tx serves one run after another. It is for one goroutine.
//
// Reads and writes have no errors of their own: a row that can't be read panics with a Damage.
type Tx struct {
	store      *Store
	ns         *Namespace
	opts       TxOptions
	snapshot   *txSnapshot // Set only in a snapshot transaction.
	clock      int64       // When the transaction began, in Unix milliseconds.
	now        int64       // The time that decides what has expired. It equals clock, except during an import.
	index      uint64      // The log entry that Commit wrote, or 0.
	dependsOn  uint64      // The last replicated write that the transaction may have read.
	durability Durability  // What the namespace promises for writes.
	isImport   bool        // The transaction may write while an import has locked the namespace.
	locked     bool        // The transaction holds its stripes or the namespace's gate.
	// purged makes reads bypass the caches, which may still hold rows of a purged namespace. It can't change during
	// the transaction, because a purge locks the whole namespace.
	purged bool

	// The read and write sets.
	keys    rowSet // Key rows that were read or written.
	others  rowSet // All other rows that were written.
	ranges  []span // Range deletions, which are applied before the other writes.
	remap   []remap
	flushID uint64 // Identifies the keyspaces that the current command has detached, or 0.

	key, page     []byte        // Scratch space.
	prefetchQueue []rowcache.ID // Rows that the next Gather prefetches.

	reader    txReader
	mem       txMemory
	spill     txSpill
	changes   txChanges
	functions txFunctions
	expired   struct{ keys, fields int } // Expired keys and hash fields that the transaction removes or replaces.
	entry     txEntry
	queue     commitRequest
}

type span struct{ from, to []byte }

// remap is a database that the transaction has given a new keyspace.
type remap struct {
	db int
	ks *keyspace
}

// DB is one database of the transaction's namespace.
type DB struct {
	ks *keyspace
	i  int
}

// Index returns the database's number in its namespace.
func (db DB) Index() int { return db.i }

// Begin starts a run on the namespace. The caller has entered the store (Store.Enter), and leaves it
// after End: changes of role, a replica's applier and Close wait for that. It reports false, and has begun nothing, where a script has the locks
// that the run needs, for which it isn't Patient.
func (n *Namespace) Begin(tx *Tx, r TxOptions) bool {
	tx.store, tx.ns, tx.opts = n.store, n, r
	if r.Bytes >= heavyBytes {
		tx.opts.acquire(n.heavySlots) // before any lock
		tx.mem.heavy = true
	}
	if !n.lock(&tx.opts) {
		tx.mem.release(tx.ns)
		return false
	}
	tx.locked, tx.mem.peeking, tx.mem.committing = true, false, false
	tx.mem.meter.Reset(r.Memory)
	tx.durability = Durability(n.durability.Load())
	tx.purged = n.purged.Load()
	tx.clock, tx.isImport = n.store.opts.Now().UnixMilli(), false
	tx.now = tx.clock
	tx.dependsOn = 0
	tx.entry.kind, tx.entry.subject, tx.index, tx.reader.slowReads, tx.expired.fields, tx.reader.writesScanned = replog.KindData, 0, 0, 0, 0, 0
	return true
}

// Freed is closed once the lock was free for which Begin has given up waiting. Whoever begins again before that leaves one more goroutine in the
// lock's queue.
func (tx *Tx) Freed() <-chan struct{} { return tx.opts.freed }

// End releases what Begin took. Without a Commit before it, nothing happened. Slices that the
// transaction returned are dead.
func (tx *Tx) End() {
	tx.release()
	tx.closeSnapshot()
	tx.store, tx.ns, tx.changes.listener = nil, nil, nil
}

// release gives back the locks, and then the memory.
func (tx *Tx) release() {
	tx.reader.close()
	if tx.locked {
		tx.locked = false
		tx.ns.unlock(&tx.opts)
	}
	tx.keys.reset()
	tx.others.reset()
	tx.reader.resetWriteCursor()
	tx.spill.reset(tx.store)
	clear(tx.ranges)
	tx.ranges, tx.remap = tx.ranges[:0], tx.remap[:0]
	clear(tx.entry.order)
	clear(tx.changes.touched)
	clear(tx.reader.spans)
	tx.entry.order, tx.changes.touched, tx.reader.spans = tx.entry.order[:0], tx.changes.touched[:0], tx.reader.spans[:0]
	tx.entry.reset()
	tx.functions, tx.flushID = txFunctions{}, 0
	tx.mem.release(tx.ns)
}

// Locks reports whether the run has the lock of a key for itself; hash is its HashKey.
func (tx *Tx) Locks(hash uint64) bool {
	if tx.opts.Exclusive || !tx.opts.Write {
		return tx.opts.Exclusive
	}
	_, held := slices.BinarySearch(tx.opts.Hashes, hash&uint64(len(tx.ns.stripes)-1))
	return held
}

// Holds reports whether the run has the lock of a key at all: one that only reads shares it.
func (tx *Tx) Holds(hash uint64) bool {
	if tx.opts.Exclusive {
		return true
	}
	_, held := slices.BinarySearch(tx.opts.Hashes, hash&uint64(len(tx.ns.stripes)-1))
	return held
}

// Bars reports whether another run that takes the lock of a key has to wait for the end of this one. Any goroutine may ask while the run
// has its locks.
func (tx *Tx) Bars(hash uint64, write bool) bool { return tx.Holds(hash) && (write || tx.writes()) }

// Awaited reports whether somebody waits for the run whom it shouldn't keep for long: all who use the store, since that changes its role or closes,
// or a replica's applier, behind which all namespaces wait.
func (tx *Tx) Awaited() bool { return tx.store.Awaited() || tx.ns.applierWaiting.Load() > 0 }

// Alone reports whether the run has the namespace to itself. Any goroutine may ask while it has its locks.
func (tx *Tx) Alone() bool { return tx.opts.Exclusive }

// Adds notes that the run, which was begun as one that frees space, may take some.
func (tx *Tx) Adds() { tx.opts.Frees = false }

// Now is the time of the run in Unix milliseconds, as far as keys and fields run out: see Imports.
func (tx *Tx) Now() int64 { return tx.now }

// Clock is the time of the run in Unix milliseconds for all else.
func (tx *Tx) Clock() int64 { return tx.clock }

// Wrote reports whether Commit had rows for the log, whatever has come of them.
func (tx *Tx) Wrote() bool { return tx.index > 0 || tx.entry.count > 0 }

// SlowReads is how many reads of the transaction took so long that they have waited for the disk, about.
func (tx *Tx) SlowReads() int { return tx.reader.slowReads }

// Size is how many bytes of rows the transaction has read and written: what it holds in memory, about. It is
// more than MaxTxBytes once the run has removed MaxRanges ranges.
func (tx *Tx) Size() int {
	size := tx.keys.Size + tx.others.Size
	if len(tx.ranges) >= MaxRanges {
		size += MaxTxBytes + 1
	}
	return size
}

// writesScannedMax rows take about as long to look at as a commit takes.
const writesScannedMax = 8 << 10

// Dragging says that the run's walks have looked at too many rows of its own, as each does at all of them.
func (tx *Tx) Dragging() bool { return tx.DragsAfter(0) }

// DragsAfter reports whether it would be after so many more walks.
func (tx *Tx) DragsAfter(walks int) bool {
	return tx.reader.writesScanned+walks*len(tx.others.rows) > writesScannedMax
}

// Full says that the run had better be committed before it does more: it holds more than so many bytes, or its walks drag.
func (tx *Tx) Full(bytes int) bool { return tx.Size() > bytes || tx.Dragging() }

// Index is the index of the entry that Commit made, 0 if it wrote nothing.
func (tx *Tx) Index() uint64 { return tx.index }

// DB returns a database of the namespace; i is below Databases.
func (tx *Tx) DB(i int) DB {
	for j := range tx.remap {
		if tx.remap[j].db == i {
			return DB{tx.remap[j].ks, i}
		}
	}
	return DB{tx.ns.database(i), i}
}

// Counters returns a database's counters, the transaction's own writes included.
func (tx *Tx) Counters(db DB) Counters {
	c := db.ks.counters()
	for i := range tx.keys.rows {
		p := &tx.keys.rows[i]
		if !p.dirty || !bytes.HasPrefix(p.key, db.ks.prefix) {
			continue
		}
		now := p.currentMeta(len(p.key) - len(db.ks.prefix) - 1)
		c.add(p.old, -1)
		c.add(now, 1)
	}
	return c
}

func (c *Counters) add(m rowcache.Meta, sign int64) {
	if !m.Exists {
		return
	}
	c.Keys += sign
	c.Bytes += sign * m.Bytes
	if m.ExpireMS != 0 {
		c.Expires += sign
	}
	if m.NextMS != 0 {
		c.Timed += sign
	}
}

// currentMeta returns what a row that the run has changed counts for.
func (p *txRow) currentMeta(userKey int) rowcache.Meta {
	if !p.exists {
		return rowcache.Meta{}
	}
	var r Row
	r.mustDecode(p.value)
	return rowcache.Meta{Exists: true, Bytes: rowBytes(userKey, p.value, &r), ExpireMS: r.ExpireMS, NextMS: r.NextMS}
}

// expired reports whether a key row whose value is known has run out.
func (p *txRow) expired(now int64) bool {
	var r Row
	r.mustDecode(p.value)
	return r.expired(now)
}

// Get returns the live row of a key; an expired one is absent. Data must not be modified, and is valid
// until End.
func (tx *Tx) Get(db DB, key []byte) (r Row, ok bool) {
	ok = tx.Read(db, key, &r)
	return r, ok
}

// Read is Get into a zero Row of the caller's, which stays zero if there is no live row.
func (tx *Tx) Read(db DB, key []byte, r *Row) bool {
	p := tx.load(db, key)
	if !p.exists {
		return false
	}
	r.mustDecode(p.value)
	tx.notifyIfExpired(db, key, r)
	if r.expired(tx.now) {
		*r = Row{}
		return false
	}
	return true
}

// Put inserts or replaces a row. It copies key and Data. A spread collection that it replaces by
// another version, or by a row that isn't spread, is swept behind.
func (tx *Tx) Put(db DB, key []byte, r Row) {
	tx.put(db, key, &r)
	tx.notify(db, key, Written)
}

func (tx *Tx) put(db DB, key []byte, r *Row) {
	if db.i == functionsDB {
		tx.changesFunctions()
	}
	p := tx.peek(db, key)
	if p.exists && p.loaded {
		tx.discardOld(db, key, p.value, r.Spread, r.Version)
	}
	if r.Spread && len(tx.spill.versions) > 0 {
		if m, _ := tx.spill.find(r.Version); m != nil {
			m.referenced = true
		}
	}
	tx.reserve(len(r.Data))
	p.value = tx.keys.encodeRow(r)
	p.exists, p.loaded, p.dirty, p.quiet = true, true, true, false
}

// PutQuiet is Put for what is no change to those that watch the key: a stream's groups are none in Redis.
func (tx *Tx) PutQuiet(db DB, key []byte, r Row) {
	p := tx.peek(db, key)
	quiet := !p.dirty || p.quiet
	tx.put(db, key, &r)
	tx.peek(db, key).quiet = quiet
}

// Delete removes a row in constant time, whatever its size, and says whether a live one was there.
func (tx *Tx) Delete(db DB, key []byte) bool {
	if db.i == functionsDB {
		tx.changesFunctions()
	}
	p := tx.peek(db, key)
	if !p.exists {
		return false
	}
	over := p.old.ExpireMS != 0 && p.old.ExpireMS <= tx.now
	if p.loaded {
		var r Row
		r.mustDecode(p.value)
		tx.discardOld(db, key, p.value, false, 0)
		over = r.expired(tx.now)
	}
	p.exists, p.loaded, p.value, p.dirty, p.quiet = false, true, nil, true, over
	tx.notify(db, key, Deleted)
	return !over
}

// discardOld counts the fields of a hash that all had run out, and leaves a note for the sweeper if the row's sub rows lose their owner.
func (tx *Tx) discardOld(db DB, key, value []byte, spread bool, version uint64) {
	var old Row
	old.mustDecode(value)
	if count := tx.store.opts.CountFields; count != nil && old.state(tx.now) == Emptied {
		tx.expired.fields += count(old)
	}
	if !old.Spread || (spread && version == old.Version) {
		return
	}
	if m, _ := tx.spill.find(old.Version); m != nil {
		if m.referenced, m.dropped = false, true; m.spilled { // it has a garbage row
			return
		}
	}
	tx.key = appendGarbageRow(tx.key[:0], db.ks.prefix, old.Version)
	v := binary.AppendUvarint(nil, old.Count)
	tx.write(tx.key, append(v, key...))
	tx.delta(db.ks).Garbage++
}

// write sets a row that is not a key row.
func (tx *Tx) write(key, value []byte) *txRow {
	p := tx.otherRow(key)
	tx.reserve(len(value))
	p.value, p.exists, p.dirty = tx.others.Copy(value), true, true
	return p
}

func (tx *Tx) remove(key []byte) {
	p := tx.otherRow(key)
	p.value, p.exists, p.dirty = nil, false, true
}

func (tx *Tx) otherRow(key []byte) *txRow {
	h := xxhash.Sum64(key)
	if p := tx.others.find(h, key); p != nil {
		return p
	}
	tx.charge(len(key))
	return tx.others.add(h, key)
}

// delta returns the change of a keyspace's counters that the transaction makes.
func (tx *Tx) delta(ks *keyspace) *replog.Delta {
	for i := range tx.entry.deltas {
		if d := &tx.entry.deltas[i]; d.Keyspace == ks.number {
			return d
		}
	}
	tx.entry.deltas = append(tx.entry.deltas, replog.Delta{Namespace: tx.ns.id, Keyspace: ks.number})
	return &tx.entry.deltas[len(tx.entry.deltas)-1]
}

// Commit makes the run's writes one part of a log entry, and returns once they are applied and as
// durable as d says; with Local a writing run that changes nothing waits for the fsync of what it has seen. After
// that the transaction may not be used but for End, Index and RestsOn. Errors are ErrNotPrimary, ErrQuiesced, ErrDiskFull, ErrLost, ErrReadOnly, ErrTooLarge,
// ErrClosed and a *budget.Error, after which nothing happened, and ErrMaybe.
func (tx *Tx) Commit(d Durability) error {
	if len(tx.ranges) == 0 && !anyDirty(&tx.keys) && !anyDirty(&tx.others) {
		if tx.opts.Write {
			if err := tx.store.committer.checkPrimary(); err != nil { // what it has found may be old
				return err
			}
		}
		if len(tx.changes.touched) > 0 {
			tx.bumpWatches()
		}
		tx.publishTombstoneSpans()
		tx.dependsOn = tx.readDependency()
		return tx.Await(d)
	}
	if !tx.opts.Write && !tx.opts.Exclusive {
		panic("store: a read-only run has written")
	}
	if tx.ns.purged.Load() {
		return ErrPurged
	}
	if tx.ns.importing.Load() && !tx.isImport {
		return ErrImporting
	}
	tx.mem.committing = true
	if err := tx.spillBeforeCommit(); err != nil {
		return err
	}
	tx.removeGarbageMarkers()
	if err := tx.encode(); err != nil {
		return err
	}
	tx.reader.close() // a commit may wait for Pebble to free space
	if err := tx.store.commit(tx); err != nil {
		return err
	}
	tx.bumpWatches()
	tx.publishTombstoneSpans()
	tx.publishDerived()
	tx.recordReplicatedWrite()
	if tx.expired.keys+tx.expired.fields > 0 && tx.store.opts.Expired != nil {
		tx.store.opts.Expired(tx.ns.id, tx.expired.keys, tx.expired.fields)
	}
	return tx.Await(d)
}

func anyDirty(s *rowSet) bool {
	for i := range s.rows {
		if s.rows[i].dirty {
			return true
		}
	}
	return false
}
