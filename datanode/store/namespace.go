package store

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
)

// Databases is the number of numbered databases of a namespace.
const Databases = 16

const (
	// A namespace starts with few stripes, since most of many thousands are idle, and gets many once it
	// has shown itself busy.
	fewStripes  = 16
	manyStripes = 1024
	busyTxCount = 4096
)

// Namespace is the runtime of one tenant in one generation: its gate, its lock stripes, its keyspaces.
type Namespace struct {
	id                 uint64
	store              *Store
	gate               sync.RWMutex // exclusive: a command that needs the whole namespace
	stripes            []stripe
	lastExclusiveWrite uint64        // for all keys, what a stripe has for its own; the gate guards it
	lastWrite          atomic.Uint64 // the highest of what stripes have: for reads that name no keys
	durabilityRaisedAt atomic.Uint64 // the last entry when the namespace began to promise more than its primary's disk
	durability         atomic.Uint32 // the Durability of what its runs write
	// durabilityPublished is promise, once floor is as high as that wants.
	durabilityPublished atomic.Uint32
	durabilityRevision  uint64 // revision of the view that promise is by; mu guards it
	txCount             atomic.Int32
	scripts             atomic.Int32  // runs of them that have locks, or wait for some
	applierWaiting      atomic.Int32  // a replica's applier waits for locks
	heavySlots          chan struct{} // has a place for each heavy run
	largeSlots          chan struct{} // has a place for each large run
	hugeSlot            chan struct{} // has a place for the one huge run
	purged              atomic.Bool   // by an entry that was applied; no run writes from then on
	due                 dueTime       // of its keyspaces
	watches             watches
	applierLocks        *namespaceLocks     // by a replica's applier; only that looks
	derived             atomic.Pointer[any] // what was made of its functions; nil once one has changed
	importing           atomic.Bool         // an import has it to itself
	imports             map[string]Import   // by name; mu guards them

	lastFlushID atomic.Uint64 // the highest number of a flush that this process has seen

	dbs [Databases]atomic.Pointer[keyspace]
	mu  sync.Mutex // guards spaces and since
	// spaces has every keyspace that was used or has counters, also dropped ones.
	spaces map[uint64]*keyspace
}

// stripe is the lock of some of a namespace's keys.
type stripe struct {
	sync.RWMutex
	lastWrite uint64 // the last entry that has changed one of them and was promised to outlive the primary
}

// keyspace is what is known in memory about one numbered set of rows. Its counters change only where
// entries are applied.
type keyspace struct {
	ns              *Namespace
	number          uint64
	prefix          []byte
	keys            atomic.Int64
	bytes           atomic.Int64
	expires         atomic.Int64
	timed           atomic.Int64
	garbage         atomic.Int64
	removed         atomic.Int64 // bytes of rows that were removed since the keyspace was last compacted for that
	due             dueTime
	expiryCursor    sweepCursor // of its expiry index
	garbageCursor   sweepCursor // of its notes of dead collections
	dropped         atomic.Bool
	detached        atomic.Pointer[detachment] // no database has it, and its rows stay until a time
	detachedUntilMS atomic.Int64               // Unix milliseconds
	dirty           bool                       // counters differ from the stored row; only the applier looks
	sweepBatch      int                        // expired keys that a run deletes, if not sweepKeys; only the sweeper looks
}

// dueTime is the earliest time, in Unix milliseconds, at which the sweeper has something to do. It may ring
// too early, never too late; the zero value rings at once.
type dueTime struct{ atomic.Int64 }

func (a *dueTime) lower(ms int64) {
	for {
		if v := a.Load(); v <= ms || a.CompareAndSwap(v, ms) {
			return
		}
	}
}

// scheduleSweep sets the alarms, inner before outer: the sweeper clears them the other way round.
func (ks *keyspace) scheduleSweep(ms int64) {
	ks.due.lower(ms)
	ks.ns.due.lower(ms)
	ks.ns.store.sweeper.due.lower(ms)
}

// Counters of a database or a namespace, exact as of the last applied entry. Keys counts expired rows
// that are not yet swept, as Redis' DBSIZE does. Bytes sums keys and values, without overhead. Expires counts keys with an
// expiry, Timed hashes with fields that run out.
type Counters struct {
	Keys, Bytes, Expires, Timed int64
}

func (c *Counters) merge(o Counters) {
	c.Keys, c.Bytes, c.Expires, c.Timed = c.Keys+o.Keys, c.Bytes+o.Bytes, c.Expires+o.Expires, c.Timed+o.Timed
}

// Namespace returns the runtime of a namespace, making it at first use.
func (s *Store) Namespace(id uint64) *Namespace {
	if n, ok := s.namespaces.Load(id); ok {
		return n.(*Namespace)
	}
	n := &Namespace{id: id, store: s, stripes: make([]stripe, fewStripes), spaces: make(map[uint64]*keyspace, 1),
		heavySlots: make(chan struct{}, heavyTxMax()), largeSlots: make(chan struct{}, largeTxMax()), hugeSlot: make(chan struct{}, 1)}
	got, _ := s.namespaces.LoadOrStore(id, n)
	return got.(*Namespace)
}

// HashKey is what the executor passes in Run.Hashes for a key that a command names.
func HashKey(db int, key []byte) uint64 {
	return xxhash.Sum64(key) + uint64(db)*0x9e3779b97f4a7c15
}

// keyspace returns a keyspace by its number, making it if it isn't known.
func (n *Namespace) keyspace(number uint64) *keyspace {
	n.mu.Lock()
	defer n.mu.Unlock()
	ks := n.spaces[number]
	if ks == nil {
		ks = &keyspace{ns: n, number: number, prefix: keyspacePrefix(n.id, number)}
		n.spaces[number] = ks
	}
	return ks
}

// database returns the keyspace that a database has now. Database i has keyspace i until a logged
// mapping row gives it another.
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
	n.mu.Lock()
	ks := n.spaces[uint64(i)]
	n.mu.Unlock()
	if ks == nil {
		return Counters{}
	}
	return ks.counters()
}

// Counters returns the sum over the namespace's databases, with the bytes of its functions.
func (n *Namespace) Counters() Counters {
	var sum Counters
	for i := range Databases {
		sum.merge(n.DBCounters(i))
	}
	sum.Bytes += n.FunctionBytes()
	return sum
}

// FunctionBytes returns what the namespace's functions count for.
func (n *Namespace) FunctionBytes() int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	if ks := n.spaces[functionsDB]; ks != nil {
		return ks.bytes.Load()
	}
	return 0
}

// NamespacesWithData returns the ids of the namespaces that have keys or functions, ascending.
func (s *Store) NamespacesWithData() (ids []uint64) {
	s.namespaces.Range(func(id, n any) bool {
		if c := n.(*Namespace).Counters(); c.Keys > 0 || c.Bytes > 0 {
			ids = append(ids, id.(uint64))
		}
		return true
	})
	slices.Sort(ids)
	return ids
}

// Usage returns a namespace's counters; zero of one that has none. Unlike Namespace it makes nothing.
func (s *Store) Usage(id uint64) Counters {
	if n, ok := s.namespaces.Load(id); ok {
		return n.(*Namespace).Counters()
	}
	return Counters{}
}
