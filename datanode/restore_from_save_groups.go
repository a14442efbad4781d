package datanode

import (
	"errors"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/placement"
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

// Unserved is a namespace that can't be served from a save.
type Unserved struct {
	Name   string `json:"name"`
	Group  uint32 `json:"group"` // The owner in the saved metadata.
	Reason string `json:"reason"`
}

// UnservedNamespaces returns, ordered by name, the namespaces of which the save has no copy that can be served. A restored
// cluster refuses their commands.
func (s *Save) UnservedNamespaces() (list []Unserved) {
	for n := range s.saved.View().Namespaces() {
		// The restored cluster has a new metadata history, in which every seal holds.
		err := placement.Check(placement.Admission{Group: s.group, Placement: n.Placement}, s.saved.NamespaceCopyState(n.ID))
		switch {
		case errors.Is(err, placement.ErrOtherGroup):
			list = append(list, Unserved{n.Name, n.OwnerGroupID(), "its data is in another group"})
		case errors.Is(err, placement.ErrSealed):
			list = append(list, Unserved{n.Name, n.OwnerGroupID(), "it was being moved to another group"})
		case err != nil:
			list = append(list, Unserved{n.Name, n.OwnerGroupID(), "it was moved to this group after the end of the saved data"})
		}
	}
	return list
}
