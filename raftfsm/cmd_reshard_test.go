package raftfsm

import (
	"slices"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// newSplittingCluster is a movingCluster whose namespace has an open split into the groups 1 and 2 instead.
func newSplittingCluster(t *testing.T) movingCluster {
	m := newMovingCluster(t)
	reshard := &RequestReshard{NamespaceID: m.id, From: 1, Groups: []uint32{1, 2}}
	m.refused(CodePrecondition, reshard)
	m.do(&CancelMoves{NamespaceIDs: []uint64{m.id}})
	m.do(reshard)
	split := &RequestSplit{Parent: placement.ShardID(m.id)}
	for _, g := range reshard.Groups {
		split.Children = append(split.Children, NewShard{placement.ShardID(m.do(&ReserveShardID{}).NamespaceID), g})
	}
	m.do(split)
	m.move = m.do(&OpenMove{MoveRefOf(m.State().Namespace(m.id))}).Revision
	return m
}

func (m movingCluster) changeChild(s *atollpb.Shard, change atollpb.MoveChange) *ChangeMove {
	c := m.change(s.Placement.Owner, change)
	c.NamespaceID = s.Id
	return c
}

func TestSwitchOfSplit(t *testing.T) {
	const switchIt = atollpb.MoveChange_MOVE_CHANGE_SWITCH
	m := newSplittingCluster(t)
	m.refused(CodePrecondition, m.change(2, switchIt))
	m.refused(CodePrecondition, m.changeChild(m.State().Namespace(m.id).Shards[1], switchIt))
	first, again, n := m.do(m.change(1, switchIt)), m.do(m.change(1, switchIt)), m.State().Namespace(m.id)
	if again.Revision != first.Revision || !slices.Equal(OwnerGroupIDs(n), []uint32{1, 2}) || n.Placement.State != placement.Retired || n.Reshard.State != placement.Done {
		t.Errorf("revisions %d and %d: %v", first.Revision, again.Revision, n)
	}
	m.refused(CodePrecondition, m.change(1, atollpb.MoveChange_MOVE_CHANGE_FAIL))
	m.refused(CodePrecondition, m.changeChild(n.Shards[1], atollpb.MoveChange_MOVE_CHANGE_ABORT))
	m.refused(CodePrecondition, &UpdateReshard{NamespaceID: m.id, Cancel: true})
}

func TestCommandsThatAbortASplit(t *testing.T) {
	for name, c := range map[string]struct {
		reshard atollpb.MoveState
		command func(movingCluster) Command
	}{
		"a new epoch of the source": {placement.Running, func(movingCluster) Command { return &ForcePromotion{Target: "a2", NewHistoryID: "new"} }},
		"a new epoch of a target":   {placement.Running, func(movingCluster) Command { return &ForcePromotion{Target: "b2", NewHistoryID: "new"} }},
		"a child": {placement.Running, func(m movingCluster) Command {
			return m.changeChild(m.State().Namespace(m.id).Shards[1], atollpb.MoveChange_MOVE_CHANGE_ABORT)
		}},
		"the source, for good": {placement.Failed, func(m movingCluster) Command { return m.change(1, atollpb.MoveChange_MOVE_CHANGE_FAIL) }},
		"an operator":          {placement.Cancelled, func(m movingCluster) Command { return &UpdateReshard{NamespaceID: m.id, Cancel: true} }},
		"a cancelled move":     {placement.Cancelled, func(m movingCluster) Command { return &CancelMoves{NamespaceIDs: []uint64{m.id}} }},
		"a deletion":           {placement.Cancelled, func(m movingCluster) Command { return &DeleteNamespace{ID: m.id, PurgeAtMs: 1 << 40} }},
	} {
		t.Run(name, func(t *testing.T) {
			m := newSplittingCluster(t)
			late := m.change(1, atollpb.MoveChange_MOVE_CHANGE_SWITCH)
			m.do(c.command(m))
			m.refused(CodePrecondition, late)
			n := m.State().Namespace(m.id)
			for _, s := range n.Shards {
				if s.Placement.Move != nil || placement.StaleIn(s.Placement, s.Placement.Owner).GetMove() != m.move {
					t.Errorf("child: %v", s)
				}
				m.do(m.changeChild(s, atollpb.MoveChange_MOVE_CHANGE_DROPPED))
			}
			// Only another attempt needs the children's records.
			if left := m.State().Namespace(m.id).Shards; len(n.Shards) != 2 || n.Reshard.State != c.reshard || (len(left) > 0) != (c.reshard == placement.Running) {
				t.Errorf("%v, and after the drops %v", n, left)
			}
		})
	}
}

// A reshard chooses its groups before the splits that use them are requested.
func TestGroupInReshardPlanIsInUse(t *testing.T) {
	m := newMovingCluster(t)
	m.do(&CancelMoves{NamespaceIDs: []uint64{m.id}})
	m.do(&RequestReshard{NamespaceID: m.id, From: 1, Groups: []uint32{1, 2}})
	if m.State().checkGroupUnused(2) == nil {
		t.Error("group 2 may be removed, although the reshard needs it")
	}
	m.do(&UpdateReshard{NamespaceID: m.id, Cancel: true})
	if refusal := m.State().checkGroupUnused(2); refusal != nil {
		t.Errorf("after the cancellation: %v", refusal)
	}
}
