package placement

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Covers reports whether a listing of a stale copy, which may be nil, permits its group to drop c. lineageID is that of
// the view with the listing. A listing covers nothing that a later move has written or sealed. It covers a copy from
// another lineage only if an assignment made it, because a restored record may be older than that copy.
func Covers(s *atollpb.StaleCopy, lineageID string, c Copy) bool {
	known := c.History == lineageID || c == Copy{} || s.GetAnyHistory()
	return s != nil && known && c.lastMove() <= s.Move
}

// Stray reports whether a primary's copy disagrees with its view in a way that no move resolves: the group owns the
// namespace and can't serve it, or has rows that it doesn't need and that no listing allows it to drop.
func Stray(a Admission, c Copy) bool {
	switch err := Check(a, c); {
	case errors.Is(err, ErrOtherGroup), errors.Is(err, ErrInactive):
		return (c != Copy{} || createdIn(a.Placement, a.Group)) && c.Phase != Dropped && a.Placement.GetMove().GetTarget() != a.Group &&
			!Covers(StaleIn(a.Placement, a.Group), a.History, c)
	case errors.Is(err, ErrSealed):
		return c.History != a.History
	default:
		return err != nil
	}
}

// Orphan reports whether the copy of a shard that the view doesn't know is stray: it has rows that a split has written.
func Orphan(c Copy) bool { return c.Origin != Origin{} && c.Phase != Dropped }

// Newest returns the group with the most recent complete copy, or 0 if there is none. A copy is as recent as the last
// move that wrote or sealed it, and a move's target is more recent than its source.
//
// That order is certain only if all other copies are sealed. Otherwise Newest returns 0, and the groups that may have
// the latest writes in conflict. An unsealed source has either lost its seal in a failover, or cleared it after an abort
// and served on, and restored metadata doesn't know which.
func Newest(copies map[uint32]Copy) (newest uint32, conflict []uint32) {
	groups := slices.DeleteFunc(slices.Sorted(maps.Keys(copies)), func(g uint32) bool { return !copies[g].IsComplete() })
	if len(groups) == 0 {
		return 0, nil
	}
	newest = slices.MaxFunc(groups, func(a, b uint32) int { return compareAge(copies[a], copies[b]) })
	if conflict = slices.DeleteFunc(groups, func(g uint32) bool { return g != newest && copies[g].SealedBy != 0 }); len(conflict) > 1 {
		return 0, conflict
	}
	return newest, nil
}

// compareAge orders copies from the oldest to the most recent.
func compareAge(a, b Copy) int {
	return cmp.Or(cmp.Compare(a.lastMove(), b.lastMove()), cmp.Compare(a.Move, b.Move))
}

// Assign makes a group the owner without a move, and cancels any move. The group's primary then adopts the copy that it
// has. The caller must know that no group serves the namespace's clients, or is about to.
func Assign(p *atollpb.Placement, group uint32, beginEmpty bool, at Moment) *atollpb.Placement {
	next := clone(End(p, Cancelled, "the namespace was assigned to a group", at))
	place(next, group, at.Revision, at)
	next.Assignment = &atollpb.Assignment{BeginEmpty: beginEmpty}
	return next
}

// Discard lists the copies in the given groups as stale, whichever lineage they belong to. It skips the owner
// of an active shard, and the target of the open move.
func Discard(p *atollpb.Placement, groups []uint32, dropAtMs int64, at Moment) *atollpb.Placement {
	next := clone(p)
	for _, g := range groups {
		if !serves(p, g) && g != p.GetMove().GetTarget() {
			list(next, &atollpb.StaleCopy{Group: g, Move: at.Revision, DropAtMs: dropAtMs, AnyHistory: true})
		}
	}
	return next
}

// Adopt returns the Copy that a primary must commit to carry out an assignment to its group. If wipe is set, it must
// delete the namespace's rows first. ok is false if there is nothing to do, or if the group has no complete copy and the
// operator hasn't accepted an empty namespace.
func Adopt(a Admission, c Copy) (next Copy, wipe, ok bool) {
	p := a.Placement
	// A copy that is newer than the assignment shows that the metadata was restored from before a later move.
	if p.GetAssignment() == nil || !serves(p, a.Group) || c.lastMove() >= p.PlacedBy {
		return c, false, false
	}
	if !c.IsComplete() && !p.Assignment.BeginEmpty {
		return c, false, false
	}
	return Copy{Move: p.PlacedBy, History: a.History, Origin: a.Origin}, c.Phase != Complete, true
}

// CopyOf returns the Copy in a node's report.
func CopyOf(r *atollpb.CopyReport) Copy {
	origin := Origin{r.OriginNamespaceId, hashslot.Range{First: int(r.FirstSlot), Last: int(r.LastSlot)}}
	return Copy{Phase: Phase(r.Phase), Move: r.Move, SealedBy: r.SealedBy, History: r.History, Origin: origin}
}

// Report returns a node's report of its copy of a shard.
func (c Copy) Report(id ShardID, keys uint64) *atollpb.CopyReport {
	return &atollpb.CopyReport{
		NamespaceId: uint64(id), Phase: uint32(c.Phase), Move: c.Move, SealedBy: c.SealedBy, History: c.History, Keys: keys,
		OriginNamespaceId: c.Origin.Namespace, FirstSlot: uint32(c.Origin.Slots.First), LastSlot: uint32(c.Origin.Slots.Last),
	}
}

// LeftBehind returns, by group, the copies that were sealed by a move that was switched, and are still listed. A
// group drops the rows of an aborted attempt at once, so a past owner's listing stands for its old copy.
func LeftBehind(p *atollpb.Placement, lineageID string) map[uint32]Copy {
	copies, movedBy := map[uint32]Copy{}, p.GetPlacedBy()
	if s := StaleIn(p, Owner(p)); p.GetState() == Retired && s != nil && !s.AnyHistory {
		copies[s.Group] = Copy{Move: p.PlacedBy, SealedBy: p.RetiredBy, History: lineageID}
	}
	for _, past := range slices.Backward(p.GetPast()) {
		_, later := copies[past.Group]
		if s := StaleIn(p, past.Group); s != nil && !s.AnyHistory && !later && p.Move.GetTarget() != past.Group {
			copies[past.Group] = Copy{Move: past.PlacedBy, SealedBy: movedBy, History: lineageID}
		}
		movedBy = past.PlacedBy
	}
	return copies
}
