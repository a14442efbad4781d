package placement

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A split is a move of the parent shard whose request names children instead of a target. It has the same attempts, seal
// and aborts. Only the parent's Placement makes transitions, and SetPlacement derives the children's from it, so no
// change can retire a parent without activating all of its children. To its group, a pending child looks like any shard
// that is moving there.

// ChildrenMax is the number of children that one split may have.
const ChildrenMax = 16

// IsSplit reports whether a request, which may be nil, is for a split.
func IsSplit(r *atollpb.MoveRequest) bool { return len(r.GetChildren()) > 0 }

// Splitting reports whether a split of the shard is queued or running.
func Splitting(p *atollpb.Placement) bool { return Moving(p) && IsSplit(p.Request) }

// SlotsOf returns the slots of a split's child.
func SlotsOf(c *atollpb.SplitChild) hashslot.Range {
	return hashslot.Range{First: int(c.FirstSlot), Last: int(c.LastSlot)}
}

// Child returns the child of a split that is to be at a location.
func (l Location) Child() *atollpb.SplitChild {
	return &atollpb.SplitChild{Shard: uint64(l.Shard), FirstSlot: uint32(l.Slots.First), LastSlot: uint32(l.Slots.Last), Group: l.Group}
}

// Targets returns the groups that receive rows in a move or split, in ascending order.
func Targets(r *atollpb.MoveRequest) (groups []uint32) {
	if !IsSplit(r) {
		return []uint32{r.GetTarget()}
	}
	for _, c := range r.Children {
		groups = append(groups, c.Group)
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

// Involves reports whether a group is the source or a target of a move or split.
func Involves(r *atollpb.MoveRequest, group uint32) bool {
	return r.GetSource() == group || slices.Contains(Targets(r), group)
}

// OpenAttempt is Open for a move or a split. epochOf returns a group's present epoch, or 0 for the group 0.
func OpenAttempt(p *atollpb.Placement, epochOf func(group uint32) uint64, at Moment) (*atollpb.Placement, error) {
	next, err := Open(p, epochOf(Owner(p)), epochOf(p.GetRequest().GetTarget()), at)
	for _, c := range next.GetRequest().GetChildren() {
		next.Move.Children = append(next.Move.Children,
			&atollpb.SplitChild{Shard: c.Shard, FirstSlot: c.FirstSlot, LastSlot: c.LastSlot, Group: c.Group, Epoch: epochOf(c.Group)})
	}
	return next, err
}

// updateChildren brings the records of a shard's children in line with its placement p.
func updateChildren(n *atollpb.Namespace, parent ShardID, p *atollpb.Placement) {
	for _, c := range p.GetRequest().GetChildren() {
		if Moving(p) && findRecord(n, ShardID(c.Shard)) == nil {
			addRecord(n, parent, Location{ShardID(c.Shard), SlotsOf(c), c.Group}, Pending)
		}
	}
	for _, s := range n.Shards {
		if ShardID(s.Parent) == parent && s.Placement.GetState() == Pending {
			s.Placement = follow(s, p)
		}
	}
	n.Shards = slices.DeleteFunc(n.Shards, func(s *atollpb.Shard) bool { return s.Placement.GetState() == Unused && len(s.Placement.Stale) == 0 })
}

func addRecord(n *atollpb.Namespace, parent ShardID, l Location, state atollpb.ShardState) *atollpb.Shard {
	s := &atollpb.Shard{
		Id: uint64(l.Shard), FirstSlot: uint32(l.Slots.First), LastSlot: uint32(l.Slots.Last), Parent: uint64(parent),
		Placement: &atollpb.Placement{Owner: l.Group, State: state},
	}
	n.Shards = append(n.Shards, s)
	slices.SortFunc(n.Shards, func(a, b *atollpb.Shard) int { return cmp.Compare(a.Id, b.Id) })
	return s
}

// follow returns the next placement of a pending child, given its parent's.
func follow(child *atollpb.Shard, parent *atollpb.Placement) *atollpb.Placement {
	next, m := clone(child.Placement), parent.GetMove()
	if was := next.Move; was != nil && was.Id != m.GetId() {
		if was.Id == parent.GetRetiredBy() {
			return &atollpb.Placement{Owner: next.Owner, PlacedBy: was.Id}
		}
		list(next, &atollpb.StaleCopy{Group: next.Owner, Move: was.Id})
		next.Move = nil
	}
	if !Splitting(parent) {
		next.State = Unused
	}
	for _, c := range m.GetChildren() {
		if c.Shard == child.Id {
			next.Move = &atollpb.Move{Id: m.Id, Target: c.Group, SourceEpoch: m.SourceEpoch, TargetEpoch: c.Epoch, BegunMs: m.BegunMs}
		}
	}
	return next
}
