package raftfsm

import (
	"cmp"
	"iter"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// GroupID is the id of the first group.
//
// Deprecated: Take a group's id from its record.
const GroupID = 1

// ValidateDurability checks that a durability is known. Unspecified stands for async.
//
// Deprecated: Commands check their durability when they are applied, since it depends on the format version.
func ValidateDurability(d atollpb.Durability) *Error {
	if _, known := atollpb.Durability_name[int32(d)]; !known {
		return refuse(CodeInvalid, "durability", "durability %d is unknown: use async, local, replicated or durable", d)
	}
	return nil
}

// Deprecated: Use NodesWithOldCertificates.
func (r reader) Unrenewed() []string { return r.NodesWithOldCertificates() }

// Deprecated: Use MovingShards.
func (r reader) Moving() iter.Seq[*atollpb.Namespace] { return tenantsOf(r.MovingShards()) }

// Deprecated: Use UnpurgedNodes.
func (r reader) Unpurged(tombstone *atollpb.Namespace) []*atollpb.Node {
	return r.UnpurgedNodes(tombstone)
}

// Deprecated: Use FormatVersionForCommand.
func (r reader) Readable(newest uint64) uint64 { return r.FormatVersionForCommand(newest) }

// Deprecated: Use BootIDForCommand.
func (r reader) Boot(boot string) string { return r.BootIDForCommand(boot) }

// Deprecated: Use CheckFormatReadable.
func (r reader) Reads(nodeID string, newest uint64) *Error {
	return r.CheckFormatReadable(nodeID, newest)
}

// Deprecated: Use NamespacesInGracePeriod.
func (r reader) InGrace(after uint64) iter.Seq[*atollpb.Namespace] {
	return r.NamespacesInGracePeriod(after)
}

// Deprecated: Use NamespacesByPurgeTime.
func (r reader) Due() iter.Seq[*atollpb.Namespace] { return r.NamespacesByPurgeTime() }

// Deprecated: Use OwnerGroup.
func (r reader) GroupWith(n *atollpb.Namespace) *atollpb.Group { return r.OwnerGroup(n) }

// Deprecated: Use IsRevisionConflict.
func (e *Error) Changed() bool { return e.IsRevisionConflict() }

// Deprecated: Use DryRun.
func (s *State) Try(c Command, timeMs int64) (Result, *State, *Error) { return s.DryRun(c, timeMs) }

// Deprecated: Use LookupRequest.
func (s *State) Recall(requestID string, digest Digest) (Outcome, bool) {
	return s.LookupRequest(requestID, digest)
}

// Deprecated: Use ShardsByMoveState.
func (r reader) MovesIn(state atollpb.MoveState) iter.Seq[*atollpb.Namespace] {
	return tenantsOf(r.ShardsByMoveState(state))
}

// Deprecated: Use DeletedNamespaces.
func (r reader) Deleted(after uint64) iter.Seq[*atollpb.Namespace] { return r.DeletedNamespaces(after) }

// Deprecated: Use GroupOfNode.
func (r reader) GroupOf(nodeID string) *atollpb.Group { return r.GroupOfNode(nodeID) }

// Deprecated: Use AppliedIndex.
func (s *State) Applied() uint64 { return s.AppliedIndex() }

// Deprecated: Use ReplicatedNamespaceCount.
func (s *State) ReplicatedCount(group uint32) int { return s.ReplicatedNamespaceCount(group) }

// Deprecated: Use GroupIDForCommand.
func (r reader) GroupField(id uint32) uint32 { return r.GroupIDForCommand(id) }

// Deprecated: Use CheckShardMove.
func (r reader) CheckMove(n *atollpb.Namespace, request *atollpb.MoveRequest) error {
	return r.CheckShardMove(RootShard(n), request)
}

// tenantsOf iterates over the namespaces of the root shards among shards.
func tenantsOf(shards iter.Seq[Shard]) iter.Seq[*atollpb.Namespace] {
	return func(yield func(*atollpb.Namespace) bool) {
		shards(func(s Shard) bool { return !s.IsRoot() || yield(s.Tenant) })
	}
}

// Deprecated: Use ReplicatedGroupIDs.
func ReplicatedIn(n *atollpb.Namespace) uint32 { return cmp.Or(ReplicatedGroupIDs(n)...) }

// The format versions that features need.
//
// Deprecated: Atoll's own code reads them from its table of features.
const (
	GroupsFormat       = 3
	RequestAuditFormat = 4
	RestoredFormat     = 4
	NameHistoryFormat  = 5
)
