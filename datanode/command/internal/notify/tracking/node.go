package tracking

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/base/fairshare"
)

const (
	// The tracking tables of all namespaces together may use 1/memoryShare of the client-memory setting.
	memoryShare = 8
	// keysMaxDefault is the default of the tracking-table-max-keys setting.
	keysMaxDefault = 1_000_000
	// evictionsMax is the usual limit on the keys that are evicted from the tracking tables to make room for one new
	// key. Eviction goes on beyond the limit until it has freed as many bytes as the new key's name takes.
	evictionsMax = 16
)

// Config holds the dependencies and settings of a Node. Its functions are called under locks, and must not block.
type Config struct {
	Memory *atomic.Int64 // The client-memory setting, in bytes.
	// DeferMax is how long a NOLOOP client's invalidations may wait for the reply to its forwarded command.
	DeferMax time.Duration
	// Client returns the client with the given ID, or nil if it is gone.
	Client func(id int64) *Client
	// Namespace returns the state of a namespace, or nil if it has none on this node.
	Namespace func(id uint64) *Namespace
}

// Node holds the totals and limits for all tracking tables of a node. Any goroutine may call its methods.
type Node struct {
	KeysMax atomic.Int64 // The tracking-table-max-keys setting; 0 means no limit.

	cfg      Config
	clients  atomic.Int32 // The number of sessions with tracking on.
	keys     atomic.Int64
	bytes    atomic.Int64
	deferred atomic.Int64  // The bytes of invalidations that are deferred for NOLOOP clients.
	evicted  atomic.Uint64 // The number of keys evicted from the tables.
	sent     atomic.Uint64 // The number of invalidations sent.

	mu     sync.Mutex
	tables map[*table]struct{} // The tables of the namespaces that have clients with tracking on.
	large  *table              // The last result of largestTable.

	storeMu sync.Mutex                  // Serializes InvalidateIfStoreReplaced.
	store   atomic.Pointer[store.Store] // The store from which clients have read their cached keys.
}

// Init must be called before the node is used.
func (n *Node) Init(cfg Config) {
	n.cfg = cfg
	n.KeysMax.Store(keysMaxDefault)
}

// Active reports whether any client has tracking on.
func (n *Node) Active() bool { return n.clients.Load() > 0 }

// NodeStats are the totals of a node.
type NodeStats struct {
	Clients, Keys int
	TableBytes    int
	DeferredBytes int    // The memory of the invalidations that are deferred for NOLOOP clients.
	Sent          uint64 // Invalidations sent.
	Evicted       uint64 // Keys evicted from the tables.
}

// Stats returns the node's totals.
func (n *Node) Stats() NodeStats {
	return NodeStats{
		Clients: int(n.clients.Load()), Keys: int(n.keys.Load()), TableBytes: int(n.bytes.Load()), DeferredBytes: int(n.deferred.Load()),
		Sent: n.sent.Load(), Evicted: n.evicted.Load(),
	}
}

// full reports whether the tables exceed the limit on keys or on memory.
func (n *Node) full() bool {
	limit := n.KeysMax.Load()
	return limit != 0 && n.keys.Load() > limit || n.bytes.Load() > n.cfg.Memory.Load()/memoryShare
}

// largestTable returns the table to evict from. To avoid a search each time, it keeps returning the table that was last
// found to be the largest, for as long as that is larger than the average.
func (n *Node) largestTable() *table {
	n.mu.Lock()
	defer n.mu.Unlock()
	if t := n.large; t != nil && t.bytes.Load()*int64(len(n.tables)) > n.bytes.Load() {
		return t
	}
	n.large, _ = fairshare.Largest(maps.Keys(n.tables), func(t *table) int { return int(t.bytes.Load()) })
	return n.large
}

// makeRoom evicts keys and invalidates them if the tables are too large. added is the length of the newest key.
func (n *Node) makeRoom(added int) {
	for evicted, freed := 0, 0; n.full() && (evicted < evictionsMax || freed < added); evicted++ {
		from := n.largestTable()
		if from == nil {
			return
		}
		name, to, ok := from.evict()
		if !ok {
			return
		}
		n.evicted.Add(1)
		freed += len(name) + trackedKeyOverhead
		from.of.invalidate(to, invalidation{keys: [][]byte{[]byte(name)}})
	}
}

// IsCurrentStore reports whether the clients' caches are valid for st.
func (n *Node) IsCurrentStore(st *store.Store) bool { return n.store.Load() == st }

// InvalidateIfStoreReplaced tells all clients to drop their caches if st is not the store that they have read from, because a full sync
// has replaced it. It must be called before any read from a new store while the node is active, and before a client
// turns tracking on. While the clients are being notified, IsCurrentStore is false for every store, so that each batch
// that ends in the meantime notifies its own clients again.
func (n *Node) InvalidateIfStoreReplaced(st *store.Store) {
	if n.IsCurrentStore(st) {
		return
	}
	n.storeMu.Lock()
	defer n.storeMu.Unlock()
	if n.IsCurrentStore(st) {
		return
	}
	n.store.Store(nil)
	n.mu.Lock()
	tables := slices.Collect(maps.Keys(n.tables))
	n.mu.Unlock()
	for _, t := range tables {
		t.of.InvalidateAll()
	}
	n.store.Store(st)
}

// Listeners returns store listeners that invalidate clients' cached keys after changes that no session makes, such as
// log entries that a replica applies. The store calls done after the last change, while it still holds the locks. Both
// results are nil if no client has tracking on.
func (n *Node) Listeners() (of func(namespace uint64) store.Listener, done func()) {
	if !n.Active() {
		return nil, nil
	}
	all := map[*Namespace]*Changes{}
	of = func(namespace uint64) store.Listener {
		ns := n.cfg.Namespace(namespace)
		if ns == nil || ns.ClientCount() == 0 {
			return func([]byte, store.Change) {}
		}
		if all[ns] == nil {
			all[ns] = new(Changes)
		}
		return all[ns].add
	}
	return of, func() {
		for ns, ch := range all {
			if data := n.store.Load(); data != nil {
				ch.index = data.Applied().Index + 1 // Entries are applied one at a time, and this entry is the next.
			}
			ns.invalidateChanges(ch, nil)
		}
	}
}
