package tracking

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/internal/notify/push"
)

// Namespace is the client-side caching state of one namespace. Any goroutine may call its methods.
type Namespace struct {
	node    *Node
	id      uint64
	account *push.Account
	sent    func(bytes int)

	sessions    atomic.Int32 // The number of sessions with tracking on. Most batches only check that it is zero.
	prefixCount atomic.Int32 // The number of distinct BCAST prefixes.
	table       table
	recent      atomic.Pointer[recentChanges] // Nil until this replica forwards a read of a tracking client.

	mu       sync.RWMutex // Guards the following maps and lengths. Locked before the table's locks.
	trackers map[*tracker]struct{}
	prefixes map[string]map[*tracker]struct{} // The trackers of each BCAST prefix.
	lengths  []int                            // The distinct lengths of the prefixes, ascending.
	ofLength map[int]int                      // The number of prefixes of each length.

	expiredMu sync.Mutex // Serializes the invalidation of keys that reads find expired. Locked before mu.
}

// Init must be called before the namespace is used. Invalidations are charged to account while they are queued, and
// their size is reported to sent, which must not block.
func (ns *Namespace) Init(node *Node, id uint64, account *push.Account, sent func(bytes int)) {
	ns.node, ns.id, ns.account, ns.sent = node, id, account, sent
}

// ClientCount returns the number of clients with tracking on.
func (ns *Namespace) ClientCount() int { return int(ns.sessions.Load()) }

// KeyCount returns the number of tracked keys.
func (ns *Namespace) KeyCount() int { return int(ns.table.keys.Load()) }

// ItemCount returns the number of pairs of a tracked key and one of its readers.
func (ns *Namespace) ItemCount() int { return int(ns.table.items.Load()) }

// PrefixCount returns the number of distinct BCAST prefixes.
func (ns *Namespace) PrefixCount() int { return int(ns.prefixCount.Load()) }

// tracker represents a session that tracks keys in one namespace, or has done so.
type tracker struct {
	client   *Client
	of       *Namespace
	mode     atomic.Pointer[Mode]     // Nil after tracking was turned off.
	broken   atomic.Bool              // The session that invalidations are redirected to is gone.
	deferral atomic.Pointer[deferral] // Set while a NOLOOP client's forwarded command is in progress.
	// inline lists the byte ranges of the reply buffer that hold invalidations between the current batch's replies. Only
	// the session's goroutine accesses it.
	inline [][2]int
}

// setMode changes a tracker's options, and updates the namespace's and the node's bookkeeping. A nil mode turns tracking
// off.
func (t *tracker) setMode(mode *Mode) {
	ns := t.of
	ns.mu.Lock()
	defer ns.mu.Unlock()
	before := t.mode.Load()
	if before != nil {
		ns.updatePrefixes(t, before.Prefixes, false)
	}
	if mode != nil {
		ns.updatePrefixes(t, mode.Prefixes, true)
	}
	t.broken.Store(false)
	t.mode.Store(mode)
	switch {
	case before == nil && mode != nil:
		if len(ns.trackers) == 0 {
			ns.table.register(ns)
			ns.trackers = make(map[*tracker]struct{})
		}
		ns.trackers[t] = struct{}{}
		ns.sessions.Add(1)
		ns.node.clients.Add(1)
	case before != nil && mode == nil:
		ns.node.clients.Add(-1)
		ns.sessions.Add(-1)
		if delete(ns.trackers, t); len(ns.trackers) == 0 {
			ns.table.unregister()
			ns.recent.Store(nil)
		}
	}
}

// trackKey records that the client has cached a key; ended is true if the read found the key expired.
func (t *tracker) trackKey(key []byte, ended bool) {
	if t.of.table.add(t, key, ended) {
		t.of.node.makeRoom(len(key))
	}
}

// updatePrefixes adds a tracker to each of the prefixes or, if add is false, removes it. The caller holds ns.mu.
func (ns *Namespace) updatePrefixes(t *tracker, prefixes []string, add bool) {
	for _, p := range prefixes {
		of := ns.prefixes[p]
		switch {
		case add && of == nil:
			if ns.prefixes == nil {
				ns.prefixes, ns.ofLength = make(map[string]map[*tracker]struct{}), make(map[int]int)
			}
			ns.prefixes[p] = map[*tracker]struct{}{t: {}}
			ns.adjustPrefixLengthCount(len(p), 1)
		case add:
			of[t] = struct{}{}
		default:
			if delete(of, t); len(of) == 0 {
				delete(ns.prefixes, p)
				ns.adjustPrefixLengthCount(len(p), -1)
			}
		}
	}
	ns.prefixCount.Store(int32(len(ns.prefixes)))
}

// adjustPrefixLengthCount adds by, which is 1 or -1, to the number of prefixes of length n. The caller holds ns.mu.
func (ns *Namespace) adjustPrefixLengthCount(n, by int) {
	ns.ofLength[n] += by
	switch at, known := slices.BinarySearch(ns.lengths, n); {
	case !known:
		ns.lengths = slices.Insert(ns.lengths, at, n)
	case ns.ofLength[n] == 0:
		ns.lengths = slices.Delete(ns.lengths, at, at+1)
		delete(ns.ofLength, n)
	}
}
