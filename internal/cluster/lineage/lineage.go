// Package lineage names and orders the states of a cluster's metadata.
//
// A revision is a Raft index. It would name a state if no disk ever lost what it had acknowledged. But a metadata service
// that starts from an older copy of its files issues the same revisions again, and with them the same ids and epochs. Raft's
// terms repeat in the same way.
//
// So the metadata lists its segments. A segment is the changes of one leader's term, and its id is a hash of its first
// change and of the previous id. A restarted service has a new term, and thus begins a segment that the lost changes were no
// part of. A claim is a revision together with those segments, and names exactly one state. One state is an ancestor of
// another if both put its revision into the same segment. Otherwise they are on different branches.
//
// A restore, a recovery or a region's promotion leaves a branch on purpose. It begins a new lineage, above every revision that is known to have
// been issued. Lineages are ordered by the revision at which they began, and a later one supersedes the earlier ones.
package lineage

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// SegmentsMax is the number of segments that the metadata retains.
	SegmentsMax = 1024
	// OutdatedField is the field or location of an error whose cause is that some node has metadata that the service lacks.
	OutdatedField = "metadata_history"
	// briefSegments is the number of segments that accompany a call.
	briefSegments = 16
)

// The ways in which a segment begins.
const (
	Election        = atollpb.SegmentCause_SEGMENT_CAUSE_ELECTION
	Restore         = atollpb.SegmentCause_SEGMENT_CAUSE_RESTORE
	Recovery        = atollpb.SegmentCause_SEGMENT_CAUSE_RECOVERY
	PartialRecovery = atollpb.SegmentCause_SEGMENT_CAUSE_PARTIAL_RECOVERY
	Promotion       = atollpb.SegmentCause_SEGMENT_CAUSE_PROMOTION
)

// Claim names a state of the metadata, and the node that has it. Claims are shared, and must not be changed.
type Claim = atollpb.HistoryClaim

// Of returns the claim of a state, without a node. It returns nil if cluster is nil.
func Of(cluster *atollpb.ClusterInfo, revision uint64) *Claim {
	if cluster == nil {
		return nil
	}
	claim := &Claim{
		ClusterId: cluster.ClusterId, HistoryId: cluster.MetadataHistoryId, Revision: revision,
		BeganRevision: cluster.Lineage.GetBeganRevision(), BeganMs: cluster.Lineage.GetBeganMs(), Segments: cluster.Lineage.GetSegments(),
		PromotionId: cluster.Lineage.GetPromotionId(),
	}
	for _, node := range cluster.MetadataNodes {
		claim.MetadataAddrs = append(claim.MetadataAddrs, node.ClusterAddr)
	}
	return claim
}

// Brief returns a copy of a claim with only its newest segments. It returns nil for nil.
func Brief(c *Claim) *Claim {
	if c == nil {
		return nil
	}
	return &Claim{
		ClusterId: c.ClusterId, HistoryId: c.HistoryId, Revision: c.Revision, BeganRevision: c.BeganRevision, BeganMs: c.BeganMs,
		Segments: c.Segments[max(0, len(c.Segments)-briefSegments):],
		Node:     c.Node, Voter: c.Voter, ClusterAddr: c.ClusterAddr, MetadataAddrs: c.MetadataAddrs, LeaderRevision: c.LeaderRevision,
		PromotionId: c.PromotionId,
	}
}

// Relation says how a peer's state relates to a node's own.
type Relation string

// The relations.
const (
	Unknown     Relation = "unknown"     // The claims can't be compared, as below format version 5.
	Same        Relation = "same"        // The states are equal.
	Behind      Relation = "behind"      // The peer's state is an ancestor, or older than all retained segments.
	Ahead       Relation = "ahead"       // The peer's state is a descendant.
	FarAhead    Relation = "far ahead"   // The peer has a higher revision, and its claim has too few segments to say more.
	Forked      Relation = "forked"      // Each state has changes that the other lacks, and no operator has chosen between them.
	Superseded  Relation = "superseded"  // The peer's lineage is an earlier one.
	Superseding Relation = "superseding" // The peer's lineage is a later one.
)

// KnowsMore reports whether the peer has committed changes that the node lacks. If the node has the service's newest state,
// that makes the peer a witness.
func (r Relation) KnowsMore() bool {
	return slices.Contains([]Relation{Ahead, FarAhead, Forked, Superseding}, r)
}

// Compare returns how peer relates to own. Either may be nil.
func Compare(own, peer *Claim) Relation {
	switch {
	case own == nil || peer == nil || own.ClusterId != peer.ClusterId:
		return Unknown
	case own.HistoryId != peer.HistoryId:
		return compareLineages(own, peer)
	case len(own.Segments) == 0 && len(peer.Segments) == 0:
		return Unknown
	}
	lower, higher := peer, own
	if peer.Revision > own.Revision {
		lower, higher = own, peer
	}
	segment := segmentAt(higher, lower.Revision)
	switch {
	case segment != nil && segment.Id != segmentAt(lower, lower.Revision).GetId():
		return Forked
	case peer.Revision == own.Revision:
		return Same
	case peer.Revision < own.Revision:
		return Behind
	case segment == nil:
		return FarAhead
	}
	return Ahead
}

func compareLineages(own, peer *Claim) Relation {
	if len(own.Segments) == 0 || len(peer.Segments) == 0 {
		return Unknown
	}
	if beganLater(own, peer) {
		if supersedes(own, peer) {
			return Superseded
		}
	} else if supersedes(peer, own) {
		return Superseding
	}
	return Forked
}

func beganLater(a, b *Claim) bool {
	return cmp.Or(cmp.Compare(a.BeganRevision, b.BeganRevision), cmp.Compare(a.BeganMs, b.BeganMs), cmp.Compare(a.HistoryId, b.HistoryId)) > 0
}

// supersedes reports whether the node with the earlier lineage may simply adopt the later one.
func supersedes(later, earlier *Claim) bool {
	if missedByRecovery(later, earlier) {
		return false
	}
	if earlier.Voter { // It has no rows, so it doesn't matter which ids it has issued.
		return true
	}
	if earlier.Revision >= later.BeganRevision {
		return false
	}
	if Promoted(later, earlier) {
		return true
	}
	// A backup that was made on one branch of an accidental fork gives other meanings to the ids of the other branch.
	fork, known := ForkRevision(later, earlier)
	if !known || !continuesPast(later, fork) || !continuesPast(earlier, fork) {
		return true
	}
	return slices.ContainsFunc(later.Segments, func(s *atollpb.Segment) bool {
		return s.AfterRevision >= fork && (s.Cause == Recovery || s.Cause == PartialRecovery)
	})
}

// missedByRecovery reports whether later began with a recovery that some nodes had no part in, and earlier is a descendant
// of the state that it continued.
func missedByRecovery(later, earlier *Claim) bool {
	for _, s := range slices.Backward(later.Segments) {
		if s.Cause == Election {
			continue
		}
		if s.Cause != PartialRecovery || earlier.Revision <= s.AfterRevision {
			return false
		}
		fork, known := ForkRevision(later, earlier)
		return known && fork == s.AfterRevision
	}
	return false
}

// continuesPast reports whether c has changes after a revision, of which the first is not a restore or a recovery.
func continuesPast(c *Claim, revision uint64) bool {
	next := segmentAt(c, revision+1)
	return c.Revision > revision && (next.GetAfterRevision() < revision || next.GetCause() == Election)
}

// segments returns a claim's segments. All changes from before format version 5 form the segment with id 0.
func segments(c *Claim) []*atollpb.Segment {
	if len(c.Segments) == 0 {
		return []*atollpb.Segment{{}}
	}
	return c.Segments
}

// segmentAt returns the segment that has a revision, or nil if the claim's segments don't reach that far back.
func segmentAt(c *Claim, revision uint64) *atollpb.Segment {
	for _, s := range slices.Backward(segments(c)) {
		if s.AfterRevision < revision {
			return s
		}
	}
	return nil
}

// ForkRevision returns the revision of the newest common ancestor of two states, which may be one of them. known is false
// if the claims list no common segment.
func ForkRevision(a, b *Claim) (revision uint64, known bool) {
	ends := map[uint64]uint64{}
	end := a.Revision
	for _, s := range slices.Backward(segments(a)) {
		ends[s.Id] = end
		end = s.AfterRevision
	}
	end = b.Revision
	for _, s := range slices.Backward(segments(b)) {
		if other, ok := ends[s.Id]; ok {
			return min(end, other), true
		}
		end = s.AfterRevision
	}
	return 0, false
}

// Contains reports whether b is known to be a, or an ancestor of it.
func Contains(a, b *Claim) bool {
	fork, known := ForkRevision(a, b)
	return known && fork == b.Revision
}

// Prevails reports whether a is known to be newer than b. Of two branches, that is the original one, and not the one that
// grew from an older disk, however long that has become. The claims are misleading if an older disk has helped to commit an
// entry that the original had discarded, so a recovery may leave the choice to the operator.
func Prevails(a, b *Claim) bool {
	if a.HistoryId != b.HistoryId {
		if beganLater(a, b) {
			return !missedByRecovery(a, b)
		}
		return missedByRecovery(b, a)
	}
	fork, known := ForkRevision(a, b)
	if !known {
		return false
	}
	if a.Revision == fork || b.Revision == fork {
		return a.Revision > b.Revision
	}
	// A restart ends a segment, so the original is the one that has continued it. If neither did, the leaders' clocks must decide.
	nextA, nextB := segmentAt(a, fork+1), segmentAt(b, fork+1)
	return cmp.Or(cmp.Compare(nextA.GetAfterRevision(), nextB.GetAfterRevision()), cmp.Compare(nextA.GetBeganMs(), nextB.GetBeganMs())) < 0
}

// SameIDs reports whether a namespace's or shard's id can't have different meanings in two states.
func SameIDs(a, b *Claim, id uint64) bool {
	if a == nil || b == nil || id > min(a.Revision, b.Revision) {
		return true
	}
	inA, inB := segmentAt(a, id), segmentAt(b, id)
	if inA == nil || inB == nil || inA.Id == inB.Id {
		return true
	}
	return skips(inA, id) || skips(inB, id)
}

// skips reports whether a segment began above an id of its range, without giving it a meaning.
func skips(s *atollpb.Segment, id uint64) bool {
	return id < s.FirstRevision && (s.Cause == Restore || s.Cause == Promotion)
}

// Witnesses returns the nodes that have shown the service to be out of date. While there are any, it refuses changes.
func Witnesses(cluster *atollpb.ClusterInfo) []*Claim { return cluster.GetLineage().GetWitnesses() }

// RaftLogID returns the id on which metadata nodes must agree to share a Raft log. A restore or a promotion changes it, and a recovery doesn't.
func RaftLogID(cluster *atollpb.ClusterInfo) string {
	return cmp.Or(cluster.GetLineage().GetRaftLogId(), cluster.GetMetadataHistoryId())
}
