package raftfsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// RestoredGrace is how long a group of a restored cluster keeps a copy that has been found to be outdated.
const RestoredGrace = 24 * time.Hour

// RestoredFromBackups reports whether the cluster was restored from backups, at feature.RestoredGroups or later.
func (r reader) RestoredFromBackups() bool { return r.Group(firstGroup).GetRestored() != nil }

// AssignedOrRequestedGroup returns the group that a node is in, or that the node's configuration or its enrolment names. requested is
// the configured group, or 0. The result is nil if nothing names a group.
func (r reader) AssignedOrRequestedGroup(nodeID string, requested uint32) (*atollpb.Group, *Error) {
	if requested == 0 && r.NodeKey(nodeID).GetGroupId() == 0 && !HasMember(r.GroupOfNode(nodeID), nodeID) {
		return nil, nil
	}
	return r.groupToJoin(nodeID, requested)
}

// ClaimGroup chooses the group of a restored cluster that an enrolled data node will join. The choice is stored as if
// the node's invitation had named the group. It changes nothing if the node has a group already.
type ClaimGroup struct {
	NodeID string
}

func (c *ClaimGroup) encodeOrDecode(f *fields) { f.str(&c.NodeID) }

func (c *ClaimGroup) apply(t *txn) (Result, *Error) {
	old := t.NodeKey(c.NodeID)
	switch {
	case !t.RestoredFromBackups():
		return Result{}, refuse(CodePrecondition, "", "the cluster was not restored from backups")
	case !slices.Contains(old.GetRoles(), atollpb.NodeRole_NODE_ROLE_DATA):
		return Result{}, refuse(CodeNotFound, "node", "node %q is not enrolled as a data node", c.NodeID)
	}
	if group, err := t.AssignedOrRequestedGroup(c.NodeID, 0); err != nil {
		return Result{}, err
	} else if group != nil {
		return t.result(), nil
	}
	key := clone(old)
	key.GroupId = t.groupToClaim(c.NodeID)
	t.auditChange("node_key", c.NodeID, old, key)
	t.insert(tableKeys, key)
	return t.result(), nil
}

// groupToClaim returns the group that had a node of this id in the original cluster. Other nodes first go to the groups
// that nobody restores yet, and then bring the groups to their original sizes. Drained groups come last.
func (t *txn) groupToClaim(nodeID string) uint32 {
	claims := map[uint32]int{} // The nodes that will join each group.
	for key := range t.NodeKeys() {
		if t.Node(key.NodeId) == nil {
			claims[key.GroupId]++
		}
	}
	type candidate struct {
		id            uint32
		rank, missing int
	}
	var candidates []candidate
	for g := range t.Groups() {
		if g.Restored == nil {
			continue
		}
		if slices.Contains(g.Restored.Nodes, nodeID) {
			return g.Id
		}
		size := claims[g.Id] + len(g.Replicas)
		if g.Primary != "" {
			size++
		}
		c := candidate{id: g.Id, missing: len(g.Restored.Nodes) - size}
		switch drained := g.Draining && t.counts.owned[g.Id] == 0; {
		case size == 0 && !drained:
			c.rank = 3
		case c.missing > 0 && !drained:
			c.rank = 2
		case size == 0:
			c.rank = 1
		case drained:
			c.rank = -1
		}
		candidates = append(candidates, c)
	}
	return slices.MaxFunc(candidates, func(a, b candidate) int { // The lowest id wins a tie.
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.missing, b.missing))
	}).id
}

// SettleNamespaces removes Placement.restored from shards whose copies agree with their records. It skips the shards
// that don't have that field. The copies of a retired shard are listed as stale, so all of its slots must be served.
type SettleNamespaces struct {
	IDs []uint64
}

func (c *SettleNamespaces) encodeOrDecode(f *fields) { list(f, &c.IDs, f.u64) }

func (c *SettleNamespaces) apply(t *txn) (Result, *Error) {
	for _, id := range c.IDs {
		s := t.Shard(placement.ShardID(id))
		if s.Placement.GetRestored() == nil {
			continue
		}
		next := clone(s.Placement)
		if !s.IsActive() {
			groups := slices.DeleteFunc(next.Restored.Groups, func(g uint32) bool { return t.Group(g) == nil })
			next = placement.Discard(next, groups, t.timeMs+RestoredGrace.Milliseconds(), t.revisionAndTime())
		}
		next.Restored = nil
		t.putPlacement(s, next)
	}
	return t.result(), nil
}
