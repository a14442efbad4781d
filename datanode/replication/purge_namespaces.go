package replication

import (
	"slices"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
)

// purgedView records that a store has erased the rows of all namespaces that a view lists as deleted.
type purgedView struct {
	store *store.Store
	view  *tenant.View
}

// purgeDeletedNamespaces erases the rows of the view's deleted namespaces, by writing one log entry for each shard that isn't erased
// yet. It skips a damaged store. A failure doesn't keep the node from being the primary: the error is logged once, and
// Run retries.
func (m *Member) purgeDeletedNamespaces(s *store.Store, v *tenant.View) {
	failed := m.unpurged
	m.unpurged = false
	if s.FirstCorruption() != nil {
		return
	}
	if m.purged.store == s && v.SameTombstones(m.purged.view) {
		m.purged.view = v
		return
	}
	m.purged = purgedView{}
	for n := range v.Tombstones() {
		if s.WasPurged(n.ID) {
			continue
		}
		if err := purgeShards(s, n); err != nil {
			m.unpurged = true
			if !failed {
				m.cfg.Logger.Warn("can't purge a deleted namespace yet; retrying", "namespace_id", n.ID, "err", err)
			}
			return
		}
		m.cfg.Logger.Info("purged a deleted namespace", "namespace_id", n.ID, "revision", n.DeletedRevision)
	}
	m.purged = purgedView{s, v}
}

// purgeShards erases a deleted namespace's shards in every state, and the children of splits that restored metadata doesn't
// list. The root shard comes last, so that its purge stands for all.
func purgeShards(s *store.Store, n *tenant.Namespace) error {
	ids := slices.DeleteFunc(s.MovedNamespaces(), func(id uint64) bool { return s.CopyState(id).Origin.Namespace != n.ID })
	for _, shard := range slices.Backward(n.AllShards()) {
		ids = append(ids, uint64(shard.ID))
	}
	for _, id := range ids {
		if err := s.PurgeNamespace(id, n.DeletedRevision); err != nil {
			return err
		}
	}
	return nil
}
