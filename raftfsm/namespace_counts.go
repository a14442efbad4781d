package raftfsm

import (
	"maps"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// namespaceCounts counts the active namespaces. It is derived from their records and is not in snapshots. A State's
// counts are immutable.
type namespaceCounts struct {
	active            int
	owned, replicated map[uint32]int // by each group that owns a shard of them
}

// NamespaceCount returns the number of namespaces that are not deleted.
func (s *State) NamespaceCount() int { return s.counts.active }

// NamespaceRecordCount is like NamespaceCount, but includes the deleted namespaces that still have a record.
func (s *State) NamespaceRecordCount() int { return s.db.Len(tableNamespaces) }

// OwnedNamespaceCount returns the number of active namespaces of which a group owns a shard.
func (s *State) OwnedNamespaceCount(group uint32) int { return s.counts.owned[group] }

// ReplicatedNamespaceCount returns the number of active namespaces for which ReplicatedGroupIDs includes this group.
func (s *State) ReplicatedNamespaceCount(group uint32) int { return s.counts.replicated[group] }

// IsGroupDrained reports whether a group is draining and owns no active namespace, so that no client depends on it. The first
// group never is, because it owns the default namespace.
func (s *State) IsGroupDrained(group uint32) bool {
	return s.Group(group).GetDraining() && s.counts.owned[group] == 0
}

// ReplicatedGroupIDs returns the groups that serve a namespace with durability replicated or durable, whose writes wait for
// replicas. It returns nil for other namespaces.
func ReplicatedGroupIDs(n *atollpb.Namespace) []uint32 {
	if !guaranteed(n.Durability) {
		return nil
	}
	return OwnerGroupIDs(n)
}

// countNamespaces counts the namespaces of a state that was loaded, and not built by commands.
func countNamespaces(r reader) *namespaceCounts {
	c := &namespaceCounts{owned: map[uint32]int{}, replicated: map[uint32]int{}}
	for n := range r.Namespaces("") {
		c.add(n, 1)
	}
	return c
}

// withChange returns the counts after a namespace's record has changed. old is nil for a new namespace.
func (c *namespaceCounts) withChange(old, n *atollpb.Namespace) *namespaceCounts {
	next := &namespaceCounts{c.active, maps.Clone(c.owned), maps.Clone(c.replicated)}
	next.add(old, -1)
	next.add(n, 1)
	return next
}

func (c *namespaceCounts) add(n *atollpb.Namespace, by int) {
	if n == nil || !isActive(n) {
		return
	}
	c.active += by
	for _, group := range OwnerGroupIDs(n) {
		c.owned[group] += by
	}
	for _, group := range ReplicatedGroupIDs(n) {
		c.replicated[group] += by
	}
}
