package lineage

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// promotionGap is the number of revisions that a region can issue, after another one was promoted, before their ids and epochs collide.
const promotionGap = 10_000_000

// Promoted reports whether later's lineage has replaced earlier's through the promotion of a region, or through several. Either may be nil.
//
// The operator has then accepted the loss of whatever only the earlier lineage has, so its nodes are no witnesses. That holds for all
// of its branches, because a promotion may have continued Raft entries that were never committed. Of two regions that were promoted
// independently, the one whose lineage began at the higher revision wins.
func Promoted(later, earlier *Claim) bool {
	if later.GetPromotionId() == "" || earlier == nil {
		return false
	}
	if later.ClusterId != earlier.ClusterId || later.PromotionId == earlier.PromotionId {
		return false
	}
	// A promotion doesn't readmit the nodes that a restore has locked out.
	restoredSince := func(s *atollpb.Segment) bool { return s.Cause == Restore && s.FirstRevision > earlier.BeganRevision }
	return beganLater(later, earlier) && !slices.ContainsFunc(later.Segments, restoredSince)
}

// PromotionRevision returns the revision at which a promoted lineage begins, at least ten million above the highest known one. rank is
// the position of the promoted region among all regions, sorted by name.
//
// The regions take turns in owning blocks of ten million revisions. Two regions that are promoted without contact would otherwise
// begin at almost the same revision, and give different meanings to the same ids and epochs.
func PromotionRevision(highest uint64, rank, regions int) uint64 {
	count := uint64(regions)
	block := highest/promotionGap + 2
	block += (uint64(rank) + count - block%count) % count
	return block * promotionGap
}

// CompareBallots orders the attempts to promote a region. Nil is below every ballot.
func CompareBallots(a, b *atollpb.PromotionBallot) int {
	return cmp.Or(cmp.Compare(a.GetRound(), b.GetRound()), cmp.Compare(a.GetNode(), b.GetNode()))
}
