package store

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/internal/limit/semaphore"
	"github.com/atolldb/atoll/datanode/internal/storage/evict"
	"github.com/atolldb/atoll/datanode/store/internal/background/changelist"
	"github.com/atolldb/atoll/datanode/store/internal/background/duequeue"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/cespare/xxhash/v2"
)

// Databases is the number of Redis databases in each namespace.
const Databases = 16

const (
	// A namespace's keys are hashed to a fixed set of locks, called stripes. A namespace gets fewStripes locks when
	// it becomes active, and manyStripes after busyTxCount transactions.
	fewStripes  = 16
	manyStripes = 1024
	busyTxCount = 4096
)

// Namespace is the in-memory state of one tenant in a store: its locks, its keyspaces and their counters.
type Namespace struct {
	id                 uint64
	tenantID           atomic.Uint64 // 0 until Options.TenantOf knows the shard.
	store              *Store
	gate               sync.RWMutex              // Held exclusively by a transaction that needs the whole namespace, and shared by all others.
	stripes            atomic.Pointer[stripeSet] // Nil while the namespace is idle. It is replaced only under the exclusive gate.
	lastExclusiveWrite uint64                    // The last replicated write that may have changed any key. Guarded by gate.
	lastWrite          atomic.Uint64             // The last replicated write in the namespace. Reads like SCAN wait for its replication.
	durabilityRaisedAt atomic.Uint64             // The last applied entry at the time the durability level rose to Replicated or above.
	durability         atomic.Uint32             // The Durability of the namespace's writes.
	// durabilityPublished is a copy of durability that is set only after durabilityRaisedAt is up to date. SetDurability
	// reads it without a lock, to return early if the level is unchanged.
	durabilityPublished atomic.Uint32
	durabilityRevision  uint64 // The metadata revision that durability comes from. Guarded by mu.
	txCount             atomic.Int32
	scripts             atomic.Int32   // Number of script transactions that hold or wait for locks.
	applierWaiting      atomic.Int32   // Nonzero while a replica waits for locks in this namespace to apply an entry.
	heavySlots          semaphore.Lazy // For transactions of at least HeavyBytes.
	largeSlots          semaphore.Lazy // For transactions that hold at least arena.LargeBytes of rows.
	hugeSlot            semaphore.Lazy // For the one transaction that may hold the most memory.
	queueTurn           semaphore.Lazy // For the one writer that may wait for room in the commit queue.
	purged              atomic.Bool    // The namespace was permanently deleted, so all further writes fail.
	lastWriteShrank     atomic.Bool    // On a full disk, the last write that might have added data was admitted because it didn't.
	changed             changelist.Entry[*Namespace]
	counted             namespaceSize // Its part of the store's totals.
	preloadWaste        preloadWaste
	expiry              expiryCounts
	indexesBehind       atomic.Pointer[keyspace] // A keyspace whose search indexes are Behind, or nil.
	hasLongWork         atomic.Bool              // A client has run a query or other long work, so locks may be held for long.
	numbers             openNumbers
	watches             watches
	tracker             atomic.Pointer[evict.Tracker] // Nil unless the namespace has an eviction policy.
	// On a replica, this namespace's locks for the log entry that is being applied. Only the applying goroutine
	// accesses the field.
	applierLocks *namespaceLocks
	derived      atomic.Pointer[any] // The cached index of the namespace's Redis functions, or nil.
	importing    atomic.Bool         // Data is being imported from another server, and other writes are rejected.
	imports      map[string]Import   // Running imports, by name. Guarded by mu.

	copy atomic.Pointer[placement.Copy] // Nil unless a move has touched the namespace. It changes under the exclusive gate.
	// The number of times that this process has deleted the namespace's copy. It is part of the row cache's IDs.
	cacheGeneration atomic.Uint64
	// The keyspaces whose changed keys are logged for an IndexKeyCache. Guarded by applyState.mu.
	loggedKeyspaces []*keyspace
	marks           changeMarks

	dataVersion atomic.Uint64 // 0 until DataVersion is first called.
	lastFlushID atomic.Uint64 // The highest id of a FLUSHDB or FLUSHALL that this process has seen.

	dbs [Databases]atomic.Pointer[keyspace]
	mu  sync.Mutex // Guards spaces, imports and durabilityRevision.
	// spaces holds every keyspace that was used or has counters, including dropped keyspaces.
	spaces keyspaceList
	// created has bit i set if keyspace i was ever in spaces. Counters, which limited namespaces call for every write,
	// then needs no lock for the unused databases.
	created atomic.Uint64
}

// stripe is the lock for all keys of a namespace that hash to it.
type stripe struct {
	sync.RWMutex
	lastWrite uint64 // The last log entry that changed one of these keys at the level Replicated or above.
}

// keyspace is the in-memory state of a numbered key range, which normally holds the rows of one database. Its counters
// change only when log entries are applied.
type keyspace struct {
	ns              *Namespace
	number          uint64
	prefix          []byte
	keys            atomic.Int64
	bytes           atomic.Int64
	expires         atomic.Int64
	timed           atomic.Int64
	garbage         atomic.Int64
	removed         atomic.Int64              // Bytes deleted since compactEmptiedKeyspaces last compacted the keyspace.
	peakBytes       atomic.Uint64             // The largest size before a deletion, since compactWhileIdle last finished with the keyspace.
	sweep           duequeue.Entry[*keyspace] // Its time may be too early, but never too late.
	expiryCursor    sweepCursor               // Where the background deletion resumes in the expiry index.
	expiryScan      sync.Mutex                // Held from taking expiryCursor until it is put back. Writers and eviction use it too.
	garbageCursor   sweepCursor               // Where the background deletion resumes in the list of deleted values.
	indexes         keyspaceIndexes
	dropped         atomic.Bool
	detached        atomic.Pointer[detachment] // Set while no database maps to the keyspace but its rows are retained.
	detachedUntilMS atomic.Int64               // When that retention ends, in Unix milliseconds.
	// The counters changed since the active write buffer was started. Guarded by applyState.mu.
	dirty bool
	// Bytes deleted in the active write buffer that later writes haven't replaced. Guarded by applyState.mu.
	unreplaced int64
	// The number of expired keys that the background deletion removes per transaction, or 0 for the default, sweepKeys.
	// Guarded by expiryScan.
	sweepBatch int
	sweptAtMS  int64 // When the sweeper last did a step, in Unix milliseconds. Guarded by sweeper.mu.
	// Tx.LockReleased of the last deletion of expired keys that a script has kept from starting. Guarded by expiryScan.
	expiryLockFreed <-chan struct{}
}

// scheduleSweep makes the background deletion visit the keyspace no later than ms, in Unix milliseconds.
func (ks *keyspace) scheduleSweep(ms int64) { ks.ns.store.sweeper.queue.Schedule(&ks.sweep, ms) }

// scheduleBackgroundWork makes the sweeper and the index job check a keyspace that they have had to skip, or have never seen.
func (ks *keyspace) scheduleBackgroundWork() {
	ks.scheduleSweep(0)
	if ks.bytes.Load() > 0 && ks.number != functionsDB {
		ks.ns.store.indexing.enqueue(ks)
	}
}

// cancelBackgroundWork is called for a keyspace that leaves memory. A replica would otherwise keep it queued.
func (ks *keyspace) cancelBackgroundWork() {
	ks.ns.store.sweeper.queue.Cancel(&ks.sweep)
	ks.ns.store.indexing.queue.Cancel(&ks.indexes.queued)
}

// isRemoved reports whether the keyspace has left its namespace, because its rows are gone.
func (ks *keyspace) isRemoved() bool { return ks.ns.findKeyspace(ks.number) != ks }

// Counters are the statistics of a database or a namespace, exact as of the last applied entry. Keys includes expired
// keys that aren't deleted yet, as Redis' DBSIZE does. Bytes is the total size of keys and values, without overhead.
// Expires counts the keys that have an expiry, and Timed counts the hashes that have fields with an expiry.
type Counters struct {
	Keys, Bytes, Expires, Timed int64
}

func (c *Counters) merge(o Counters) {
	c.Keys += o.Keys
	c.Bytes += o.Bytes
	c.Expires += o.Expires
	c.Timed += o.Timed
}

// Namespace returns the in-memory state of a namespace, and creates it on first use.
func (s *Store) Namespace(id uint64) *Namespace {
	if n := s.namespaces.find(id); n != nil {
		return n
	}
	n := &Namespace{id: id, store: s}
	n.changed.Item = n
	return s.namespaces.add(n)
}

// Shard returns the in-memory state of a shard, and creates it on first use. The store knows nothing of tenants: each of
// its namespaces is one shard.
func (s *Store) Shard(id placement.ShardID) *Namespace { return s.Namespace(uint64(id)) }

// allNamespaces yields every namespace that the store has in memory, in no particular order. Periodic work must not use it.
func (s *Store) allNamespaces(yield func(*Namespace) bool) {
	s.namespaces.byID.Range(func(_, n any) bool { return yield(n.(*Namespace)) })
}

// HashKey returns the hash that selects the lock of a Redis key. Callers pass it in TxOptions.Hashes for each key that
// a command names.
func HashKey(db int, key []byte) uint64 {
	return xxhash.Sum64(key) + uint64(db)*0x9e3779b97f4a7c15
}

// keyspace returns the keyspace with the given number, and creates it on first use.
func (n *Namespace) keyspace(number uint64) *keyspace {
	n.mu.Lock()
	defer n.mu.Unlock()
	ks := n.spaces.find(number)
	if ks == nil {
		ks = &keyspace{ns: n, number: number, prefix: keyspacePrefix(n.id, number)}
		ks.sweep.Item = ks
		ks.indexes.queued.Item = ks
		n.spaces.insert(ks)
		n.created.Or(1 << number)
	}
	return ks
}

// findKeyspace returns the keyspace with the given number, or nil if there is none. Unlike keyspace, it never creates
// one.
func (n *Namespace) findKeyspace(number uint64) *keyspace {
	if number < 64 && n.created.Load()&(1<<number) == 0 {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.spaces.find(number)
}

// database returns the keyspace that holds the rows of database i. That is keyspace i, unless a command such as FLUSHDB
// or SWAPDB has pointed the database at another keyspace.
func (n *Namespace) database(i int) *keyspace {
	if ks := n.dbs[i].Load(); ks != nil {
		return ks
	}
	n.dbs[i].CompareAndSwap(nil, n.keyspace(uint64(i)))
	return n.dbs[i].Load()
}

func (ks *keyspace) counters() Counters {
	return Counters{Keys: ks.keys.Load(), Bytes: ks.bytes.Load(), Expires: ks.expires.Load(), Timed: ks.timed.Load()}
}

// DBCounters returns the counters of one database.
func (n *Namespace) DBCounters(i int) Counters {
	if ks := n.dbs[i].Load(); ks != nil {
		return ks.counters()
	}
	if ks := n.findKeyspace(uint64(i)); ks != nil {
		return ks.counters()
	}
	return Counters{}
}

// ID returns the id of the namespace or shard.
func (n *Namespace) ID() uint64 { return n.id }

// Counters returns the sum of the counters of the namespace's databases. Bytes also includes the size of its functions.
func (n *Namespace) Counters() Counters {
	var sum Counters
	for i := range Databases {
		sum.merge(n.DBCounters(i))
	}
	sum.Bytes += n.FunctionBytes()
	return sum
}

// FunctionBytes returns the stored size of the namespace's Redis functions.
func (n *Namespace) FunctionBytes() int64 {
	if ks := n.findKeyspace(functionsDB); ks != nil {
		return ks.bytes.Load()
	}
	return 0
}

// NamespacesWithData returns the ids of the namespaces that have keys or functions, ascending.
func (s *Store) NamespacesWithData() (ids []uint64) {
	for n := range s.allNamespaces {
		if c := n.Counters(); c.Keys > 0 || c.Bytes > 0 {
			ids = append(ids, n.id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Usage returns a namespace's counters, or zero for an unknown namespace. Unlike Store.Namespace, it doesn't create the
// namespace.
func (s *Store) Usage(id uint64) Counters {
	if n := s.namespaces.find(id); n != nil {
		return n.Counters()
	}
	return Counters{}
}
