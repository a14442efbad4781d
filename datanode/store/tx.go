package store

import (
	"slices"

	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/internal/storage/trim"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/cache/rowcache"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// Durability says how safely a write must be stored before Commit returns.
type Durability uint8

// The durability levels, from the weakest to the strongest, and two special values.
const (
	Async        Durability = iota // The log entry is written to the kernel, and fsynced within a second.
	Local                          // The log entry is fsynced on this node.
	Replicated                     // Every in-sync member of the replication group has the log entry.
	Durable                        // Every in-sync member has fsynced the log entry.
	Durabilities                   // The number of durability levels.

	// Later makes Commit and WaitDurable return without waiting for durability. The caller must then pass the index from
	// Tx.DependencyIndex to Store.WaitDurable before it replies to the client.
	Later Durability = 0x40
	// Seen is a flag that can be combined with a level. It says that the caller didn't write the log entry that it
	// waits for, but only read that entry's data.
	Seen Durability = 0x80
)

// TxOptions describes the keys that a transaction will lock and the resources that it may use.
type TxOptions struct {
	Write     bool // Write takes the key locks exclusively. A read-only transaction shares them, and must not write.
	Exclusive bool // Exclusive locks the whole namespace. Hashes is then ignored.
	// Hashes has the HashKey of every key to lock. Begin overwrites the slice with the numbers of the locks that the
	// hashes select.
	Hashes []uint64
	// Revision is the revision of the cluster metadata under which the commands were authorized. A replica must have
	// this revision before it applies the transaction's writes.
	Revision uint64
	Frees    bool // Frees marks a transaction that isn't meant to add data, so it may commit when disk space is low.
	// Gathered marks a transaction that batches the commands of many connections. Its Commit starts at once, instead of
	// first letting other transactions join the group commit.
	Gathered bool
	Bytes    int  // Bytes is the total size of the commands.
	Script   bool // Script marks a transaction that runs a script, and may hold its locks up to the script time limit.
	Walks    bool // Walks marks a transaction that also reads keys that aren't in Hashes, as SCAN does.
	// Yields makes long scans call Options.Yield, so that they delay other namespaces less, and may take longer themselves.
	Yields bool
	// Patient makes Begin wait indefinitely for locks that a script holds. Otherwise Begin gives up after a few
	// milliseconds.
	Patient bool
	// NoWait makes Begin give up at once if a lock is taken or writers are being delayed. A caller that holds other transactions' locks must set it.
	NoWait bool
	// Waits, if not nil, is called before the transaction blocks on another transaction or on Pebble, and before or
	// after a read from the disk.
	Waits func()
	// Memory is the account that is charged for the transaction's memory. If it is nil, nothing is charged.
	Memory *budget.Account
	// Work, if not nil, is charged for reads and writes, which may then panic with work.ErrSpent. It must be stopped before Commit.
	Work *work.Budget
	// Admission, if not nil, is what the view that authorized the commands says about the namespace. Begin checks it
	// against the namespace's placement.Copy. Without it, the transaction may read any copy, and may write only to a copy that is
	// complete and not sealed.
	Admission *placement.Admission
	// Flush, if not nil, makes the transaction's FlushDB, FlushAll or AttachKeyspaces part of a flush of several shards.
	Flush *SharedFlush

	background bool          // The transaction runs on a goroutine that does the background work of all namespaces.
	spillStep  bool          // The transaction commits part of a large value early (tx_spill.go).
	unpaced    bool          // The transaction is housekeeping, for which other namespaces may be waiting.
	anyCopy    bool          // The transaction belongs to a move or a purge, and may write whatever the state of the copy.
	refused    error         // Set if Begin fails because of Admission.
	freed      chan struct{} // Set if Begin gives up on a lock. It is closed once that lock is free.

	spreadGrowth int64 // See NoteSpreading.
}

func (r *TxOptions) beforeWait() {
	if r.Waits != nil {
		r.Waits()
	}
}

// acquireSlot takes a slot of a semaphore. If it has to block, it calls Waits first.
func (r *TxOptions) acquireSlot(slots chan<- struct{}) {
	select {
	case slots <- struct{}{}:
	default:
		r.beforeWait()
		slots <- struct{}{}
	}
}

// Tx is a transaction: one or more commands that lock, read, write and commit together. The zero value is ready for
// Namespace.Begin, and a Tx can be reused after End. It is not safe for concurrent use.
//
// Reads and writes don't return errors. If a row can't be read, they panic with a Damage.
type Tx struct {
	store    *Store
	ns       *Namespace
	opts     TxOptions
	snapshot *txSnapshot // Set only in a snapshot transaction.
	clock    int64       // When the transaction began, in Unix milliseconds.
	now      int64       // The time that decides what has expired. It equals clock unless expiry is suspended.

	// index is the log entry that has the transaction's writes, or 0 if it has written none. The leader of its commit
	// group sets it, before it wakes the transaction. Other transactions of the group have the same index.
	index uint64
	// dependsOn is the last entry with a write at Replicated or above that the transaction may have read, or 0. Such a
	// write is visible before the replicas have it, and a failover could still lose it, so the reply must wait for that
	// entry.
	//
	// Commit computes it while the locks are still held, and only for a transaction that has written nothing. A
	// transaction with writes waits for its own entry, which comes after every entry that it has read.
	dependsOn uint64
	// durability is the level that the namespace guaranteed when the transaction began, unless a move has set another.
	// It decides what the store tracks for the transaction, and whether replicas must fsync its entry.
	// How long Commit waits is decided by its argument, which may differ.
	durability Durability

	isImport bool // The transaction may write even while an import from another server forbids writes.
	locked   bool // The transaction holds its key locks, or the lock of the whole namespace.
	// purged is set if the namespace was deleted. Reads then bypass the caches, which may still hold its rows. The flag
	// can't change during the transaction, because a purge locks the whole namespace.
	purged bool

	// The read and write sets.
	keys    rowSet // The main rows of the Redis keys that were read or written.
	others  rowSet // All other rows that were written, and the pieces of byte arrays that were only read.
	ranges  []span // Range deletions, which are applied before the other writes.
	trims   trim.Budget
	remap   []remap
	growth  txGrowth
	flushID uint64 // The id of the FLUSHDB or FLUSHALL that is being executed, or 0.

	// replaced is the memory of a key row that the current command has overwritten, and may still refer to. spare is
	// such memory from an earlier command, which can be reused. See tx_edit.go.
	replaced, spare []byte

	key           []byte        // Scratch space.
	prefetchQueue []rowcache.ID // Rows that the next Prefetch prefetches.

	reader    txReader
	mem       txMemory
	spill     txSpill
	changes   txChanges
	access    txAccess
	functions txFunctions
	indexes   txIndexes
	expired   txExpiry
	entry     txEntry
	queue     commitRequest
	timer     *work.Timer // Set while the work is timed (tx_timer.go). It outlasts End.
}

type span struct{ from, to []byte }

// remap records that the transaction has pointed a database number at another keyspace, as FLUSHDB and SWAPDB do.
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

// Begin starts a transaction on the namespace and takes its locks. The caller must call Store.Enter before Begin, and
// Leave after End, so that role changes, replication and Close can wait for the transaction.
//
// Begin returns false, and starts nothing, if it gives up waiting for a lock (see opts.Patient and opts.NoWait). It also does so
// if this node must not serve the namespace under opts.Admission. Tx.PlacementError tells the two cases apart.
func (n *Namespace) Begin(tx *Tx, opts TxOptions) (begun bool) {
	if tx.timer != nil {
		tx.timer.Pause()
		defer tx.timer.Resume()
	}
	if n.indexesBehind.Load() != nil && opts.Write && opts.Admission != nil {
		if opts.NoWait {
			tx.opts = opts
			return false
		}
		opts.beforeWait()
		n.catchUpIndexes()
	}
	paced := n.store.pace.mustWait(n, &opts)
	backpressure := &n.store.committer.backpressure
	if paced || opts.Write && backpressure.mustWait() {
		if opts.NoWait {
			tx.opts = opts
			return false
		}
		*tx = Tx{timer: tx.timer} // Free the buffers of the previous transaction, since thousands of writers may be waiting.
		opts.beforeWait()
		if paced {
			n.store.pace.wait(n, opts.Bytes, opts.Frees)
			tx.queue.prepaidBytes = opts.Bytes
		}
		tx.queue.reservation = backpressure.reserve(n, opts.Bytes)
	}
	tx.store = n.store
	tx.ns = n
	tx.opts = opts
	if opts.Bytes >= HeavyBytes {
		tx.opts.acquireSlot(n.heavySlots.Slots(heavyTxMax)) // Wait for the slot before taking any lock.
		tx.mem.heavy = true
	}
	if !n.lock(&tx.opts) {
		tx.releaseReservations()
		return false
	}
	if opts.Admission != nil {
		tx.opts.refused = placement.Check(*opts.Admission, n.CopyState())
		if tx.opts.refused != nil {
			n.unlock(&tx.opts)
			tx.releaseReservations()
			return false
		}
	}
	tx.locked = true
	tx.mem.peeking = false
	tx.mem.committing = false
	tx.mem.meter.Reset(opts.Memory)
	tx.durability = Durability(n.durability.Load())
	tx.purged = n.purged.Load()
	tx.clock = n.store.opts.Now().UnixMilli()
	tx.isImport = false
	tx.now = tx.clock
	tx.dependsOn = 0
	tx.queue.inSet = false
	tx.entry.kind = replog.KindData
	tx.entry.subject = 0
	tx.index = 0
	tx.reader.slowReads = 0
	tx.reader.writesScanned = 0
	tx.reader.pageLoads = 0
	tx.expired = txExpiry{batchesAtBegin: n.expiry.batches.Load()}
	return true
}

// LockReleased may be called after Begin has given up waiting for a lock. It returns a channel that is closed once that lock
// is free. Callers should wait on the channel before they retry, because each failed Begin leaves a goroutine queued on
// the lock.
func (tx *Tx) LockReleased() <-chan struct{} { return tx.opts.freed }

// End releases the transaction's locks and memory, and discards uncommitted writes. Slices that the transaction has
// returned become invalid.
func (tx *Tx) End() {
	tx.release()
	tx.closeSnapshot()
	tx.store = nil
	tx.ns = nil
	tx.changes.listener = nil
	tx.access = txAccess{rows: tx.access.rows[:0], held: tx.access.held[:0]}
}

// releaseReservations returns what the transaction has taken of its namespace's memory and of the commit queue.
func (tx *Tx) releaseReservations() {
	tx.mem.release(tx.ns)
	if tx.queue.prepaidBytes > 0 {
		tx.store.pace.settle(tx, 0)
	}
	if tx.queue.reservation.in != nil {
		tx.store.committer.backpressure.cancelReservation(tx)
	}
}

// release releases the locks first, and then the memory.
func (tx *Tx) release() {
	tx.reader.close()
	tx.indexes.reset(tx)
	if tx.locked {
		tx.locked = false
		tx.ns.unlock(&tx.opts)
	}
	tx.keys.reset()
	tx.others.reset()
	tx.replaced = nil
	tx.spare = nil
	tx.growth = txGrowth{spaces: tx.growth.spaces[:0]}
	tx.spill.reset(tx.store)
	tx.trims = trim.Budget{}
	clear(tx.ranges)
	tx.ranges = tx.ranges[:0]
	tx.remap = tx.remap[:0]
	clear(tx.entry.order)
	clear(tx.changes.touched)
	tx.entry.order = tx.entry.order[:0]
	tx.changes.touched = tx.changes.touched[:0]
	tx.reader.spans = nil
	tx.reader.ranks = nil
	tx.entry.reset()
	tx.functions = txFunctions{}
	tx.flushID = 0
	tx.releaseReservations()
}

// HoldsExclusive reports whether the transaction holds the exclusive lock of the key with the given HashKey.
func (tx *Tx) HoldsExclusive(hash uint64) bool { return tx.isWritable() && tx.HoldsLock(hash) }

// HoldsLock reports whether the transaction holds the lock, shared or exclusive, of the key with the given HashKey.
func (tx *Tx) HoldsLock(hash uint64) bool {
	if tx.opts.Exclusive {
		return true
	}
	_, held := slices.BinarySearch(tx.opts.Hashes, hash&uint64(len(tx.ns.useStripes())-1))
	return held
}

// BlocksKey reports whether this transaction's locks would block an access to the key with the given HashKey. write says
// whether that access is a write. Any goroutine may call BlocksKey while the transaction holds its locks.
func (tx *Tx) BlocksKey(hash uint64, write bool) bool {
	return tx.HoldsLock(hash) && (write || tx.isWritable())
}

// ShouldEndSoon reports whether the transaction should end soon because it stalls other namespaces. That is the case while
// the store waits to change its role or to close. It is also the case while a replica waits for locks in this namespace
// to apply a log entry, because all namespaces share one log.
func (tx *Tx) ShouldEndSoon() bool {
	return tx.store.RoleChangeOrClosePending() || tx.ns.applierWaiting.Load() > 0
}

// IsExclusive reports whether the transaction has locked the whole namespace. Any goroutine may call it while the transaction
// holds its locks.
func (tx *Tx) IsExclusive() bool { return tx.opts.Exclusive }

func (tx *Tx) mustBeExclusive(what string) {
	if !tx.opts.Exclusive {
		panic("store: " + what + " outside an exclusive transaction")
	}
}

// Importing reports whether MarkImport has marked the transaction as part of an import.
func (tx *Tx) Importing() bool { return tx.isImport }

// AllowGrowth declares that the transaction may add data after all, although it began with TxOptions.Frees. It then can't
// commit on a nearly full disk.
func (tx *Tx) AllowGrowth() { tx.opts.Frees = false }

// Now returns the time, in Unix milliseconds, that decides which keys and hash fields have expired. It normally equals
// Clock. During an import from another server, it may be so early that nothing counts as expired.
func (tx *Tx) Now() int64 { return tx.now }

// StartTime returns the time at which the transaction began, in Unix milliseconds. For expiry checks, use Now.
func (tx *Tx) StartTime() int64 { return tx.clock }

// Wrote reports whether Commit had rows to write to the log, whether or not it succeeded.
func (tx *Tx) Wrote() bool { return tx.index > 0 || tx.entry.count > 0 }

// SlowReads returns the number of the transaction's reads that were so slow that they probably waited for the disk.
func (tx *Tx) SlowReads() int { return tx.reader.slowReads }

// Size returns the bytes of rows that the transaction has read and written, which bounds the memory that they take. Once the
// transaction has MaxRanges range deletions, the result exceeds MaxTxBytes, so that callers treat it as full.
func (tx *Tx) Size() int {
	size := tx.keys.Size + tx.others.Size + tx.keys.compaction.freed + tx.others.compaction.freed
	if len(tx.ranges) >= MaxRanges {
		size += MaxTxBytes + 1
	}
	return size
}

// SizeExceeds reports whether the transaction's Size exceeds the given bytes, so that it should be committed before it does
// more work.
func (tx *Tx) SizeExceeds(bytes int) bool { return tx.Size() > bytes }

// LogIndex returns the index of the log entry that Commit wrote, or 0 if it wrote nothing.
func (tx *Tx) LogIndex() uint64 { return tx.index }

// DB returns database i of the namespace. i must be less than Databases.
func (tx *Tx) DB(i int) DB {
	for j := range tx.remap {
		if tx.remap[j].db == i {
			return DB{tx.remap[j].ks, i}
		}
	}
	return DB{tx.ns.database(i), i}
}
