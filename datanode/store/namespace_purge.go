package store

import (
	"slices"

	"github.com/atolldb/atoll/datanode/replog"
)

// observePurge removes a permanently deleted namespace from memory. A late transaction bypasses the caches, so the namespace's
// cached rows can be left to age out.
func (s *Store) observePurge(id uint64) {
	if n := s.namespaces.purge(id); n != nil {
		n.forgetData()
		n.copy.Store(nil)
		s.copies.Delete(id)
	}
}

// forgetData clears the in-memory state of a namespace whose rows are all deleted.
func (n *Namespace) forgetData() {
	n.mu.Lock()
	for _, ks := range n.spaces {
		ks.keys.Store(0)
		n.store.disk.growth.Add(n.tenant(), -ks.bytes.Swap(0))
		ks.expires.Store(0)
		ks.timed.Store(0)
		ks.garbage.Store(0)
		ks.dropped.Store(false)
		ks.cancelBackgroundWork()
		n.store.indexing.endKeyLog(ks)
	}
	n.spaces = nil
	clear(n.imports)
	n.setImporting(false)
	n.mu.Unlock()
	for i := range n.dbs {
		n.dbs[i].Store(nil)
	}
	n.derived.Store(nil)
}

// isPurged reports whether forgetData has cleared the namespace. Its counters must then not be written to Pebble
// again.
func (n *Namespace) isPurged() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.spaces) == 0 || n.purged.Load()
}

// PurgeNamespace permanently deletes all rows of a namespace, in one log entry. revision is the revision of the cluster
// metadata that a replica needs before it applies the entry. The caller must have closed the namespace's sessions, and
// must not be between Enter and Leave. A transaction that still starts afterwards finds no data and can't write.
func (s *Store) PurgeNamespace(id, revision uint64) error {
	in := s.Enter()
	if in == nil {
		return ErrClosed
	}
	defer in.Leave()
	n := s.Namespace(id)
	tx := new(Tx)
	n.Begin(tx, TxOptions{Exclusive: true, Revision: revision, Frees: true, Patient: true, anyCopy: true})
	defer tx.End()
	if n.purged.Load() {
		return nil
	}
	tx.MarkImport(false)
	tx.entry.kind = replog.KindPurge
	tx.entry.subject = id
	tx.deleteNamespace(sysMapping, sysCounters, sysDropped, sysImport, sysCopy)
	tx.write(systemRow(sysPurged, id), nil)
	return tx.Commit(Local)
}

// deleteNamespace deletes all rows of the transaction's namespace, and its system rows of the given kinds.
func (tx *Tx) deleteNamespace(kinds ...byte) {
	prefix := namespacePrefix(tx.ns.id)
	tx.ranges = append(tx.ranges, span{prefix, prefixEnd(prefix)})
	for _, kind := range kinds {
		p := systemRow(kind, tx.ns.id)
		tx.ranges = append(tx.ranges, span{p, prefixEnd(p)})
	}
}

// ReclaimedNamespaces returns the sorted ids of the permanently deleted namespaces whose disk space has also been freed. The space of
// a namespace that is too small to justify a flush is left to later compactions.
func (s *Store) ReclaimedNamespaces() []uint64 {
	s.removed.mu.Lock()
	defer s.removed.mu.Unlock()
	return slices.Clone(s.removed.purged)
}

// ReclaimedNamespaceCount returns the length of ReclaimedNamespaces, in constant time.
func (s *Store) ReclaimedNamespaceCount() int {
	s.removed.mu.Lock()
	defer s.removed.mu.Unlock()
	return len(s.removed.purged)
}

// WasPurged reports whether the namespace has been permanently deleted, even if the deletion isn't flushed to Pebble
// yet.
func (s *Store) WasPurged(id uint64) bool { return s.namespaces.wasPurged(id) }
