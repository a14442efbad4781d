package store

import (
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/store/internal/background/changelist"
)

// namespaceTable holds the in-memory state of a store's namespaces. Most of them are idle, so no periodic work may visit them all.
// Work that is due at a time uses a duequeue.Queue, and work that follows the namespaces' sizes uses a ChangeCursor.
type namespaceTable struct {
	byID    sync.Map // Maps an ID to its *Namespace.
	changes changelist.List[*Namespace]
	totals  totals

	mu          sync.Mutex   // Guards the following fields, and changes of byID.
	purged      []uint64     // The sorted IDs of the purged namespaces, of which nothing else stays in memory.
	withStripes []*Namespace // The namespaces that have allocated stripes since releaseIdleStripes last looked.
}

// find returns a namespace, or nil if it is unused or purged.
func (t *namespaceTable) find(id uint64) *Namespace {
	found, _ := t.byID.Load(id)
	n, _ := found.(*Namespace)
	return n
}

// add registers n, and returns it or the Namespace that another caller has registered first. If the ID was purged, it only marks n,
// so that a transaction that outdated metadata has authorized finds no data and can't write.
func (t *namespaceTable) add(n *Namespace) *Namespace {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, purged := slices.BinarySearch(t.purged, n.id); purged {
		n.purged.Store(true)
		return n
	}
	registered, _ := t.byID.LoadOrStore(n.id, n)
	return registered.(*Namespace)
}

// purge records that a namespace is permanently deleted, and unregisters it. It returns the Namespace, or nil if there was none.
func (t *namespaceTable) purge(id uint64) *Namespace {
	t.mu.Lock()
	defer t.mu.Unlock()
	if i, found := slices.BinarySearch(t.purged, id); !found {
		t.purged = slices.Insert(t.purged, i, id)
	}
	n := t.find(id)
	if n == nil {
		return nil
	}
	n.purged.Store(true)
	t.byID.Delete(id)
	t.changes.Remove(&n.changed)
	t.totals.mu.Lock()
	defer t.totals.mu.Unlock()
	t.totals.replace(n, namespaceSize{})
	return n
}

func (t *namespaceTable) wasPurged(id uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, purged := slices.BinarySearch(t.purged, id)
	return purged
}

// markChanged is called by the applier after it has changed the namespace's counters, keyspaces or copy state.
func (n *Namespace) markChanged() {
	if !n.purged.Load() {
		n.store.namespaces.changes.Mark(&n.changed)
	}
}

// ChangeCursor follows the changes of the namespaces' counters, keyspaces and copy states. The zero value is ready for use. It is not
// safe for concurrent use.
type ChangeCursor struct {
	store    *Store
	position changelist.Cursor
}

// Next returns the namespaces that have changed since the last call, except purged ones. If that call was not for the same store,
// it returns all namespaces that have data or a copy state, and restarted is true.
func (c *ChangeCursor) Next(s *Store) (changed []*Namespace, restarted bool) {
	restarted = c.store != s
	if restarted {
		*c = ChangeCursor{store: s}
	}
	return s.namespaces.changes.Since(&c.position), restarted
}

// keyspaceSelection follows the keyspaces that meet a condition on their counters. The zero value is ready for use. It is not safe for
// concurrent use.
type keyspaceSelection struct {
	cursor   changelist.Cursor
	selected []*keyspace
}

// update returns the keyspaces for which meets is true. That may only become true when a keyspace's counters change.
func (k *keyspaceSelection) update(t *namespaceTable, meets func(*keyspace) bool) []*keyspace {
	candidates := k.selected
	for _, n := range t.changes.Since(&k.cursor) {
		candidates = append(candidates, n.keyspaces()...)
	}
	k.selected = nil
	seen := make(map[*keyspace]bool)
	for _, ks := range candidates {
		if !seen[ks] && meets(ks) && !ks.isRemoved() {
			seen[ks] = true
			k.selected = append(k.selected, ks)
		}
	}
	return k.selected
}

// namespaceSize is the size of one namespace, or a sum of such sizes.
type namespaceSize struct {
	Counters
	detachedBytes int64 // Data that belongs to no database but is retained, after a FLUSHDB or during a restore.
}

// totals is the size of all namespaces. Its readers bring it up to date, so that commits don't pay for it.
type totals struct {
	mu     sync.Mutex // Also guards Namespace.counted.
	cursor changelist.Cursor
	sum    namespaceSize
}

// replace sets a namespace's part of the sum. The caller holds t.mu.
func (t *totals) replace(n *Namespace, size namespaceSize) {
	t.sum.Keys += size.Keys - n.counted.Keys
	t.sum.Bytes += size.Bytes - n.counted.Bytes
	t.sum.Expires += size.Expires - n.counted.Expires
	t.sum.Timed += size.Timed - n.counted.Timed
	t.sum.detachedBytes += size.detachedBytes - n.counted.detachedBytes
	n.counted = size
}

// totalSize returns the size of all namespaces.
func (t *namespaceTable) totalSize() namespaceSize {
	t.totals.mu.Lock()
	defer t.totals.mu.Unlock()
	for _, n := range t.changes.Since(&t.totals.cursor) {
		t.totals.replace(n, namespaceSize{n.Counters(), n.detachedBytes()})
	}
	return t.totals.sum
}
