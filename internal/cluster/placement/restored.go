package placement

import (
	"maps"
	"math"
	"slices"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// The groups of a restored cluster come from backups that end at different times. A namespace that moved in between may
// be in two groups, in its previous owner only, or in none. The restored metadata is at least as new as every group's
// data, so it knows all owners that a copy can stem from, and their order. That decides which copy is the newest, which
// the copies alone don't: a source whose backup ends before its seal looks like one that has served on after an abort.

// AfterRestore returns what a restored cluster must remember of a namespace's record in the backups. It returns nil if
// no move has ever touched the namespace.
func AfterRestore(p *atollpb.Placement) *atollpb.RestoredPlacement {
	if p.GetRequest() == nil && len(p.GetPast())+len(p.GetStale()) == 0 && p.GetRestored() == nil {
		return nil
	}
	r := &atollpb.RestoredPlacement{
		Owners: slices.Concat(p.Restored.GetOwners(), p.Past),
		Groups: append(slices.Clone(p.Restored.GetGroups()), Owner(p)),
	}
	// An assignment copies nothing, so an earlier owner may have writes that this one lacks. AsRestored is then false.
	if p.Assignment == nil {
		r.Owners = append(r.Owners, &atollpb.PastOwner{Group: Owner(p), PlacedBy: p.PlacedBy})
	}
	for _, o := range r.Owners {
		r.Groups = append(r.Groups, o.Group)
	}
	for _, s := range p.Stale {
		r.Groups = append(r.Groups, s.Group)
	}
	if p.Move != nil {
		r.Groups = append(r.Groups, p.Move.Target)
	}
	slices.Sort(r.Groups)
	r.Groups = slices.Compact(r.Groups)
	return r
}

// AsRestored reports whether Placement.restored ends with the present owner, so that it gives the order of all copies.
// That ends with the namespace's next move or assignment.
func AsRestored(p *atollpb.Placement) bool {
	owners := p.GetRestored().GetOwners()
	return len(owners) > 0 && owners[len(owners)-1].PlacedBy == p.PlacedBy
}

// createdIn reports whether a restored cluster knows that a namespace was created in a group. That group has the zero
// Copy, with or without rows, if its backup ends before the first move.
func createdIn(p *atollpb.Placement, group uint32) bool {
	return slices.ContainsFunc(p.GetRestored().GetOwners(), func(o *atollpb.PastOwner) bool { return o.Group == group && o.PlacedBy == 0 })
}

// NewestRestored returns the group with the most recent complete copy, or 0 if there is none or the order is uncertain.
//
// That is the last owner that has its copy, unless an attempt that was never switched has left a complete copy. Such a
// copy has all writes up to the attempt's seal, and an unsealed copy of its source may end before or after that.
func NewestRestored(r *atollpb.RestoredPlacement, copies map[uint32]Copy) (newest uint32) {
	var from, endsBy uint64 // The newest copy ends between the seals of the moves with these ids.
	for i, o := range r.GetOwners() {
		if c := copies[o.Group]; c.IsComplete() && c.Move == o.PlacedBy {
			newest, from, endsBy = o.Group, c.lastMove(), math.MaxUint64
			if c.SealedBy != 0 {
				endsBy = c.SealedBy
			} else if i+1 < len(r.Owners) {
				endsBy = r.Owners[i+1].PlacedBy
			}
		}
	}
	for _, g := range slices.Sorted(maps.Keys(copies)) {
		if c := copies[g]; c.IsComplete() && c.Move > endsBy {
			newest, from, endsBy = g, c.Move, c.Move
		}
	}
	for _, c := range copies {
		if c.IsComplete() && c.Move > from {
			return 0
		}
	}
	return newest
}
