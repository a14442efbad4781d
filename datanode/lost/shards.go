package lost

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/failback"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// A list names each key by its shard, as the log does, while operators see and name namespaces. A key is written to the
// shard that has its slot now. After a split, as after a move, the log lacks the later writes, so the parent's listed keys
// become Unknown.

// errSplit takes the place of errMoved after a split.
var errSplit = errors.New("the key's shard has been split, so the key may have changed since the failover: use --into to copy the lost value into another namespace for comparison, or --overwrite to replace the current value")

// namespaceOf returns the ID of a shard's namespace, or the shard's own if v doesn't know it. v may be nil.
func namespaceOf(v *tenant.View, shard uint64) uint64 {
	if v == nil {
		return shard
	}
	s, _ := v.Shard(placement.ShardID(shard))
	return cmp.Or(s.Namespace, shard)
}

// namespaceOf is like the function of that name, for one of the list's shards.
func (s *Summary) namespaceOf(v *tenant.View, shard uint64) uint64 {
	return cmp.Or(s.AbandonedShards[shard], namespaceOf(v, shard))
}

// viewOfRows returns the view under which s was written. After a promotion, the current one lacks the last moves and splits.
func (m *Manager) viewOfRows(s *store.Store) *tenant.View {
	return m.cfg.Views.ForData(m.cfg.NodeID, s.Applied().MinRevision)
}

// abandonedShards returns the value of Summary.AbandonedShards for a list of keys from s. saved is s with its whole log applied.
func (m *Manager) abandonedShards(s, saved *store.Store, listed map[uint64]uint64) map[uint64]uint64 {
	written := m.viewOfRows(s)
	current := m.cfg.Views.Current()
	namespaces := map[uint64]uint64{}
	for shard := range listed {
		id := namespaceOf(written, shard)
		if id != shard && failback.WasAbandoned(current.Cluster(), shard) {
			namespaces[shard] = id
		}
		if c := saved.CopyState(shard); isUndoneChild(current, shard, c) {
			namespaces[shard] = c.Origin.Namespace
		}
	}
	return namespaces
}

// isUndoneChild reports whether a promotion has undone the split that made a shard. The shard's record is removed once the promoted
// region has dropped its copies.
func isUndoneChild(v *tenant.View, shard uint64, c placement.Copy) bool {
	if c.Origin.Namespace == 0 || c.Move >= v.Cluster().GetRegions().GetPromotion().GetRevision() {
		return false
	}
	s, n := v.Shard(placement.ShardID(shard))
	return n == nil || s.Placement.GetState() == placement.Unused
}

// countsByNamespace adds up the keys of each namespace's shards. Those with the most keys come first.
func countsByNamespace(v *tenant.View, about *Summary) (list []Namespace) {
	keys := map[uint64]uint64{}
	for _, s := range about.Namespaces {
		keys[about.namespaceOf(v, s.ID)] += s.Keys
	}
	for id, n := range keys {
		list = append(list, Namespace{id, n})
	}
	slices.SortFunc(list, func(a, b Namespace) int { return cmp.Or(cmp.Compare(b.Keys, a.Keys), cmp.Compare(a.ID, b.ID)) })
	return list
}

// destination returns the shard that a key is written to.
func (w *listWalk) destination(k Key) placement.Shard {
	id := w.list.About.namespaceOf(w.view, k.Namespace)
	if w.copiesToOtherNamespace() {
		id = w.request.GetIntoNamespaceId()
	}
	if n := w.view.Namespace(id); n != nil && !n.Deleted() {
		return n.ShardOfSlot(hashslot.Of(k.Name))
	}
	return placement.RootShard(id, nil) // The primary refuses it.
}

// namespaceWasLost reports whether a promotion has lost the creation of a key's namespace.
func (w *listWalk) namespaceWasLost(k Key) bool {
	id := w.list.About.namespaceOf(w.view, k.Namespace)
	return w.view.Namespace(id) == nil && failback.WasAbandoned(w.view.Cluster(), id)
}

func (w *listWalk) lostNamespaceReason(k Key) string {
	return fmt.Sprintf("a promotion has lost the creation of the namespace: create a namespace NAME, and run atoll lost restore %s --namespace id:%d --into NAME",
		w.m.cfg.NodeID, w.list.About.namespaceOf(w.view, k.Namespace))
}

// lostAgainAfterSplit reports whether a newer list has the key under a shard that has replaced its own.
func (w *listWalk) lostAgainAfterSplit(k Key) bool {
	s, n := w.view.Shard(placement.ShardID(k.Namespace))
	return n != nil && !s.IsActive() && len(w.newer) > 0 && slices.ContainsFunc(n.AllShards(), func(s placement.Shard) bool {
		edit := store.Edit{Namespace: uint64(s.ID), DB: k.DB, Key: k.Name}
		return w.newer[edit.Hash()]
	})
}
