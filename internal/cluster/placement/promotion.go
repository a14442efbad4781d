package placement

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// When a standby region is promoted, each group continues with a prefix of its log, and the prefixes end at different times. The metadata
// is at least as new as all of them, because an entry waits for the view that it needs. So it may name an owner that lacks the arrival,
// and may have forgotten copies whose drop is missing.
//
// A restored cluster has the same problem, and solves it with assignments once its primaries report. That can't undo a split, since the
// children that have arrived would take writes meanwhile. But a promotion knows all copies before any group serves. So it corrects the
// records in the change that begins the new lineage:
//
//   - A shard returns to its last owner that has the copy which it served. That copy has a prefix of the shard's writes. The copy of an
//     attempt that was never switched isn't used, because it may have writes that a failover of its source has lost since.
//   - A split is undone if one of its children has not arrived. Filling only that child from the parent would take as long as a copy, and
//     would tear the parent's last transactions if its log ends before the seal. The primaries list the writes to the other children as
//     lost writes, and then drop those copies.
//   - All other copies are listed as stale.
//
// The result is a record in which the missing moves were aborted. It knows how every move in the logs has ended, unlike restored metadata.
// Copies therefore keep naming the former lineage, and the primaries clear seals, write missing ones and drop copies as they always do.

// unservedGrace is the least time for which a group keeps an outdated copy of a shard that no group serves after a promotion.
const unservedGrace = 24 * time.Hour

// Promotion is what AfterPromotion needs to know.
type Promotion struct {
	LineageID string // Of the lineage that the promotion begins.
	At        Moment
	// Copies has the copies at the end of each new primary's log, by group. It has no key for a group that waits for its data.
	Copies map[uint32][]*atollpb.CopyReport
}

// LineageID returns the id of the lineage that copies name. A restore or a recovery changes it, and a promotion doesn't.
func LineageID(cluster *atollpb.ClusterInfo) string {
	if regions := cluster.GetRegions(); regions.GetPromotedHistoryId() == cluster.GetMetadataHistoryId() {
		return regions.GetCopyHistoryId()
	}
	return cluster.GetMetadataHistoryId()
}

// AfterPromotion makes the placements in a full view agree with the copies of the promoted region. The view must still name the former
// lineage. Its cluster record is changed in place, and the namespaces that change are replaced.
func AfterPromotion(view *atollpb.ViewFrame, p Promotion) (rollbacks []Rollback) {
	found := takeInventory(p.Copies)
	lineageID := LineageID(view.Cluster)
	view.Cluster.Regions = cmp.Or(view.Cluster.Regions, &atollpb.Regions{})
	view.Cluster.Regions.PromotedHistoryId = p.LineageID
	view.Cluster.Regions.CopyHistoryId = lineageID
	for i, n := range view.Namespaces {
		// A tombstone stays until the standbys have purged too, and a new primary repeats the purges that its log lacks.
		if n.Placement == nil || n.State == atollpb.NamespaceState_NAMESPACE_STATE_DELETED {
			continue
		}
		s := settlement{inventory: found, lineageID: lineageID, at: p.At, namespace: proto.CloneOf(n)}
		s.run()
		rollbacks = append(rollbacks, s.rollbacks...)
		if !proto.Equal(s.namespace, n) {
			s.namespace.ModifiedRevision = p.At.Revision
			s.namespace.ModifiedMs = p.At.TimeMs
			view.Namespaces[i] = s.namespace
		}
	}
	return rollbacks
}

// UndoneSplit returns the id of the split that a promotion has undone, if c is a copy of one of its descendants that clients may have
// written to. Otherwise it returns 0. p is the placement of the shard that c is a copy of.
func UndoneSplit(p *atollpb.Placement, c Copy) uint64 {
	if p.GetState() != Unused || c.Phase != Complete || c.Move < p.PlacedBy {
		return 0
	}
	return p.PlacedBy
}

// inventory is the copies of the groups that have a primary in the promoted region.
type inventory struct {
	groups   []uint32 // Ascending.
	copies   map[uint32]map[ShardID]Copy
	children map[uint64][]Found // The copies with rows that a split has written, by namespace.
}

func takeInventory(reports map[uint32][]*atollpb.CopyReport) inventory {
	found := inventory{groups: slices.Sorted(maps.Keys(reports)), copies: map[uint32]map[ShardID]Copy{}, children: map[uint64][]Found{}}
	for _, group := range found.groups {
		found.copies[group] = map[ShardID]Copy{}
		for _, report := range reports[group] {
			id := ShardID(report.NamespaceId)
			c := CopyOf(report)
			found.copies[group][id] = c
			if Orphan(c) {
				found.children[c.Origin.Namespace] = append(found.children[c.Origin.Namespace], Found{Location{id, c.Origin.Slots, group}, c})
			}
		}
	}
	return found
}

// waits reports whether a group has no data in the promoted region.
func (i inventory) waits(group uint32) bool { return i.copies[group] == nil }

// owners returns the past owners of a shard and its present one, oldest first.
func owners(p *atollpb.Placement) []*atollpb.PastOwner {
	return append(slices.Clone(p.GetPast()), &atollpb.PastOwner{Group: Owner(p), PlacedBy: p.GetPlacedBy(), UntilMs: p.GetRetiredMs()})
}

// lastOwnerWithCopy returns an index into owners, or -1.
func (i inventory) lastOwnerWithCopy(shard Shard) int {
	for index, owner := range slices.Backward(owners(shard.Placement)) {
		if !i.waits(owner.Group) && i.copies[owner.Group][shard.ID].HasArrived(owner.PlacedBy) {
			return index
		}
	}
	return -1
}

// hasEverArrived reports whether the log of one of a shard's owners has the arrival, even if the copy has been dropped since.
func (i inventory) hasEverArrived(shard Shard) bool {
	return slices.ContainsFunc(owners(shard.Placement), func(owner *atollpb.PastOwner) bool {
		c := i.copies[owner.Group][shard.ID]
		return c.HasArrived(owner.PlacedBy) || c.Move > owner.PlacedBy
	})
}

// keepsOwner reports whether an active shard's owner will serve it, at once or when its data has returned.
func (i inventory) keepsOwner(shard Shard) bool {
	c := i.copies[shard.Owner()][shard.ID]
	_, _, adopts := Adopt(Admission{Group: shard.Owner(), Placement: shard.Placement}, c)
	return i.waits(shard.Owner()) || c.HasArrived(shard.Placement.GetPlacedBy()) || adopts
}
