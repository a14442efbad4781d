package placement

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Metadata that is restored from before a split names a parent that is sealed or dropped, and doesn't know the shards
// that have its keys. Their copies are orphans. No group serves or drops an orphan until an operator has decided.

// Location names one group's copy of a shard.
type Location struct {
	Shard ShardID
	Slots hashslot.Range
	Group uint32
}

// Found is a copy of an active shard, or an orphan with some of that shard's slots.
type Found struct {
	Location
	Copy
}

// Candidates returns the complete copies that may have a shard's latest writes. lineageID is that of the metadata, which
// knows how its own splits ended, as it does for those before the shard was placed.
func Candidates(s Shard, found []Found, lineageID string) []Found {
	return slices.DeleteFunc(slices.Clone(found), func(f Found) bool {
		inside := s.Slots.Contains(f.Slots.First) && s.Slots.Contains(f.Slots.Last) && f.Slots != s.Slots
		older := f.Move < s.Placement.GetPlacedBy() && s.Placement.Assignment == nil
		return !f.IsComplete() || f.Shard != s.ID && (f.History == lineageID || older || !inside)
	})
}

// NewestCover is Newest for copies with different slots. It returns the most recent Candidates that don't overlap, in
// the order of their slots. It prefers an older copy to newer ones that would leave some of its slots without a copy.
//
// certain is false if a copy that was left out may have later writes, because it is newer or unsealed.
func NewestCover(found []Found) (cover []Location, certain bool) {
	found = slices.SortedStableFunc(slices.Values(found), func(a, b Found) int { return compareAge(b.Copy, a.Copy) })
	certain = true
	for _, f := range found {
		if len(Gaps(f.Slots, cover)) == 0 {
			certain = certain && f.SealedBy != 0
			continue
		}
		newer := len(cover)
		cover = slices.DeleteFunc(cover, func(l Location) bool { return l.Slots.Overlaps(f.Slots) })
		certain = certain && len(cover) == newer
		cover = append(cover, f.Location)
		slices.SortFunc(cover, func(a, b Location) int { return cmp.Compare(a.Slots.First, b.Slots.First) })
	}
	return cover, certain
}

// Gaps returns the parts of a range that a result of NewestCover lacks.
func Gaps(r hashslot.Range, cover []Location) (gaps []hashslot.Range) {
	for _, l := range cover {
		if r.Len() > 0 && l.Slots.Overlaps(r) {
			if l.Slots.First > r.First {
				gaps = append(gaps, hashslot.Range{First: r.First, Last: l.Slots.First - 1})
			}
			r.First = l.Slots.Last + 1
		}
	}
	if r.Len() > 0 {
		gaps = append(gaps, r)
	}
	return gaps
}

// AssignOrphans lists the copies in discard as stale. If keep is not empty, it also retires an active shard of n, and
// assigns its slots to those orphans. As with Assign, the caller must know that no group serves the shard's clients then.
// No move or split of the shard may be in progress.
func AssignOrphans(n *atollpb.Namespace, parent Shard, keep, discard []Location, beginEmpty bool, dropAtMs int64, at Moment) {
	if len(keep) > 0 {
		retired := clone(parent.Placement)
		retired.State, retired.RetiredBy, retired.RetiredMs = Retired, at.Revision, at.TimeMs
		retired.Request, retired.Restored = nil, nil
		SetPlacement(n, parent.ID, retired)
	}
	for i, l := range slices.Concat(keep, discard) {
		s, known := FindShard(n, l.Shard)
		if !known {
			s.Placement = addRecord(n, parent.ID, l, Unused).Placement
		}
		if i < len(keep) {
			SetPlacement(n, l.Shard, &atollpb.Placement{Owner: l.Group, PlacedBy: at.Revision, Assignment: &atollpb.Assignment{BeginEmpty: beginEmpty}})
		} else {
			SetPlacement(n, l.Shard, Discard(s.Placement, []uint32{l.Group}, dropAtMs, at))
		}
	}
}
