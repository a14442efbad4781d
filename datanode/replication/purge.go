package replication

import (
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
)

// purgedView is a view all of whose deleted namespaces a store has purged.
type purgedView struct {
	store *store.Store
	view  *tenant.View
}

// purge writes a purge entry for every namespace that the view shows as deleted. A damaged store takes none. What fails is tried again, and
// logged once: the node leads all the same.
func (m *Member) purge(s *store.Store, v *tenant.View) {
	failed := m.unpurged
	m.unpurged = false
	if s.Damaged() != nil {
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
		if err := s.PurgeNamespace(n.ID, n.DeletedRevision); err != nil {
			if m.unpurged = true; !failed {
				m.cfg.Logger.Warn("can't purge a deleted namespace yet; trying on", "namespace_id", n.ID, "err", err)
			}
			return
		}
		m.cfg.Logger.Info("purged a deleted namespace", "namespace_id", n.ID, "revision", n.DeletedRevision)
	}
	m.purged = purgedView{s, v}
}
