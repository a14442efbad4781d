package datanode

import (
	"errors"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// groupOfHistory returns the id of the group whose log has the given history id.
func groupOfHistory(v *tenant.View, history string) (uint32, error) {
	several := false
	for g := range v.Groups() {
		if g.HistoryId == history || slices.Contains(g.PastHistories, history) {
			return g.Id, nil
		}
		several = several || g.Id != placement.FirstGroup
	}
	if several {
		return 0, fmt.Errorf("can't tell which group the save belongs to, because no group in its metadata has the replication history id %s: restore an earlier point in time", history)
	}
	return placement.FirstGroup, nil
}

// Group returns the id of the group whose data the save holds.
func (s *Save) Group() uint32 { return s.group }

// Unserved is a namespace, or one of its shards, that can't be served from a save.
type Unserved struct {
	Name   string `json:"name"`
	Group  uint32 `json:"group"` // The owner in the saved metadata.
	Reason string `json:"reason"`
	Shard  uint64 `json:"shard,omitempty"` // 0 if the namespace has one shard.
}

// UnservedNamespaces returns, ordered by name, the namespaces of which the save has no copy that can be served. A restored
// cluster refuses their commands.
func (s *Save) UnservedNamespaces() (list []Unserved) {
	for n := range s.saved.View().Namespaces() {
		for _, shard := range n.ActiveShards() {
			if reason := s.unservedReason(shard); reason != "" {
				list = append(list, Unserved{n.Name, shard.Owner(), reason, shownShardID(shard)})
			}
		}
	}
	return list
}

// shownShardID returns a shard's id, or 0 for a root shard, which goes by the name of its namespace.
func shownShardID(s placement.Shard) uint64 {
	if s.IsRoot() {
		return 0
	}
	return uint64(s.ID)
}

// unservedReason returns "" if the save has a copy of the shard that can be served.
func (s *Save) unservedReason(shard placement.Shard) string {
	// The restored cluster has a new metadata history, in which every seal holds.
	switch err := placement.Check(placement.Admission{Group: s.group, Placement: shard.Placement}, s.saved.NamespaceCopyState(uint64(shard.ID))); {
	case err == nil:
		return ""
	case errors.Is(err, placement.ErrOtherGroup):
		return "its data is in another group"
	case errors.Is(err, placement.ErrSealed) && placement.Splitting(shard.Placement):
		return "it was being split"
	case errors.Is(err, placement.ErrSealed):
		return "it was being moved to another group"
	case shard.Parent != 0 && len(shard.Placement.GetPast()) == 0:
		return "it was split off after the end of the saved data"
	}
	return "it was moved to this group after the end of the saved data"
}
