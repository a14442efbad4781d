package store

import (
	"slices"

	"github.com/atolldb/atoll/datanode/replog"
)

// forgetNamespace drops what is kept in memory of a purged namespace. Its runtime stays, so that a run that
// was let in by an older view finds it purged instead of making a new one; such a run reads past the
// caches, whose rows of it just grow old.
func (s *Store) forgetNamespace(id uint64) {
	n := s.Namespace(id)
	n.mu.Lock()
	for _, ks := range n.spaces {
		ks.keys.Store(0)
		ks.bytes.Store(0)
		ks.expires.Store(0)
		ks.garbage.Store(0)
		ks.dropped.Store(false)
	}
	clear(n.spaces)
	clear(n.imports)
	n.setImporting(false)
	n.mu.Unlock()
	for i := range n.dbs {
		n.dbs[i].Store(nil)
	}
	n.derived.Store(nil)
}

// purgedNow says whether the applier has forgotten the namespace: its counters must not come back.
func (n *Namespace) purgedNow() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.spaces) == 0
}

// PurgeNamespace deletes every row of a namespace, by a log entry that needs revision. The caller
// has made sure that no session of it is left, and has not entered the store; a run that comes late finds
// nothing and writes nothing.
func (s *Store) PurgeNamespace(id, revision uint64) error {
	in := s.Enter()
	if in == nil {
		return ErrClosed
	}
	defer in.Leave()
	n := s.Namespace(id)
	tx := new(Tx)
	n.Begin(tx, TxOptions{Exclusive: true, Revision: revision, Frees: true, Patient: true})
	defer tx.End()
	if n.purged.Load() {
		return nil
	}
	tx.Imports(false)
	tx.entry.kind, tx.entry.subject = replog.KindPurge, id
	prefix := namespacePrefix(id)
	tx.ranges = append(tx.ranges, span{prefix, prefixEnd(prefix)})
	for _, kind := range [...]byte{sysMapping, sysCounters, sysDropped, sysImport} {
		p := systemRow(kind, id)
		tx.ranges = append(tx.ranges, span{p, prefixEnd(p)})
	}
	tx.write(systemRow(sysPurged, id), nil)
	return tx.Commit(Local)
}

// Purged returns the namespaces whose rows are gone for good, sorted.
func (s *Store) Purged() []uint64 {
	s.removed.mu.Lock()
	defer s.removed.mu.Unlock()
	return slices.Clone(s.removed.purged)
}

// WasPurged says whether the log has a purge of the namespace, flushed or not.
func (s *Store) WasPurged(id uint64) bool {
	n, ok := s.namespaces.Load(id)
	return ok && n.(*Namespace).purged.Load()
}
