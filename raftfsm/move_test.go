package raftfsm

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	grouprules "github.com/atolldb/atoll/rpc/group"
)

// movingCluster has the groups 1 (a, a2) and 2 (b, b2), and a namespace with an open move from 1 to 2.
type movingCluster struct {
	*machine
	id, move uint64
}

func newMovingCluster(t *testing.T) movingCluster {
	m := movingCluster{machine: newCluster(t)}
	m.do(&CreateGroup{ID: 2})
	for i, id := range []string{"a", "a2", "b", "b2"} {
		c := registers(id, "1")
		c.Group = uint32(1 + i/2)
		m.do(c)
	}
	m.id = m.do(&CreateNamespace{Name: "acme"}).NamespaceID
	m.do(&RequestMoves{Moves: []MoveOrder{{NamespaceID: m.id, Target: 2}}})
	m.move = m.do(&OpenMove{MoveRefOf(m.State().Namespace(m.id))}).Revision
	return m
}

func (m movingCluster) placement() *atollpb.Placement { return m.State().Namespace(m.id).Placement }

func (m movingCluster) change(group uint32, change atollpb.MoveChange) *ChangeMove {
	g := m.State().Group(group)
	return &ChangeMove{NodeID: g.Primary, GroupID: group, Epoch: g.Epoch, MetadataHistoryID: "m1", NamespaceID: m.id, MoveID: m.move, Change: change}
}

func TestCommandsThatAbortAMove(t *testing.T) {
	restart := func(group uint32) func(movingCluster) Command {
		return func(m movingCluster) Command {
			g := m.State().Group(group)
			r, _ := grouprules.RecordOf(g)
			return &ChangeGroup{GroupID: group, Change: grouprules.Change{
				Kind: grouprules.Lead, Revision: r.Revision, Member: r.Primary, Log: grouprules.Log{History: g.HistoryId, Epochs: r.Epochs, Last: 3},
			}}
		}
	}
	for name, command := range map[string]func(movingCluster) Command{
		"a new epoch of the source":       restart(1),
		"a new epoch of the target":       restart(2),
		"a forced failover in the source": func(movingCluster) Command { return &ForcePromotion{Target: "a2", NewHistoryID: "new"} },
		"a forced failover in the target": func(movingCluster) Command { return &ForcePromotion{Target: "b2", NewHistoryID: "new"} },
		"the source":                      func(m movingCluster) Command { return m.change(1, atollpb.MoveChange_MOVE_CHANGE_ABORT) },
		"the controller":                  func(m movingCluster) Command { return &AbortMove{MoveRef: MoveRefOf(m.State().Namespace(m.id))} },
		"an operator":                     func(m movingCluster) Command { return &CancelMoves{NamespaceIDs: []uint64{m.id}} },
		"a deletion":                      func(m movingCluster) Command { return &DeleteNamespace{ID: m.id, PurgeAtMs: 1 << 40} },
		"a restore": func(movingCluster) Command {
			admin := token("again")
			admin.Role = atollpb.Role_ROLE_ADMIN
			return &RestoreCluster{MetadataHistoryID: "m2", MetadataNode: initCluster().MetadataNode, AdminToken: admin}
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMovingCluster(t)
			late := m.change(2, atollpb.MoveChange_MOVE_CHANGE_SWITCH)
			m.do(command(m))
			if p := m.placement(); p.Move != nil || placement.Owner(p) != 1 || placement.StaleIn(p, 2).GetMove() != m.move {
				t.Errorf("afterwards: %v", p)
			}
			m.refused(CodePrecondition, late)
		})
	}
}

func TestSwitchIsSafeToRetry(t *testing.T) {
	m := newMovingCluster(t)
	stale := MoveRefOf(m.State().Namespace(m.id))
	m.refused(CodePrecondition, m.change(1, atollpb.MoveChange_MOVE_CHANGE_SWITCH))
	first := m.do(m.change(2, atollpb.MoveChange_MOVE_CHANGE_SWITCH))
	if again := m.do(m.change(2, atollpb.MoveChange_MOVE_CHANGE_SWITCH)); again.Revision != first.Revision || m.placement().Owner != 2 {
		t.Errorf("revisions %d and %d: %v", first.Revision, again.Revision, m.placement())
	}
	m.refused(CodePrecondition, m.change(1, atollpb.MoveChange_MOVE_CHANGE_ABORT))
	m.refused(CodePrecondition, &CancelMoves{NamespaceIDs: []uint64{m.id}})
	m.refused(CodeConflict, &AbortMove{MoveRef: stale, Final: true})
	if m.do(m.change(1, atollpb.MoveChange_MOVE_CHANGE_DROPPED)); len(m.placement().Stale) != 0 {
		t.Errorf("after the drop: %v", m.placement())
	}
}

func TestBulkRequestIsAllOrNothing(t *testing.T) {
	m := newMovingCluster(t)
	other := m.do(&CreateNamespace{Name: "other"}).NamespaceID
	m.refused(CodePrecondition, &RequestMoves{Moves: []MoveOrder{{NamespaceID: other, Target: 2}, {NamespaceID: m.id, Target: 2}}})
	m.do(&RequestMoves{Moves: []MoveOrder{{NamespaceID: other, Target: 2}}})
	restored := newMachine(t)
	if err := restored.Restore(bytes.NewReader(dump(t, m.State()))); err != nil {
		t.Fatal(err)
	}
	if got := slices.Collect(restored.State().MovingShards()); len(got) != 2 || got[0].Namespace != m.id || got[1].Namespace != other {
		t.Errorf("moving after a snapshot: %v", got)
	}
}

func TestMoveReasonIsAlwaysAccepted(t *testing.T) {
	if err := validateText("reason", MoveReason("a\nb\xff\ufffd"+strings.Repeat("é", 200)), MoveReasonBytesMax); err != nil {
		t.Error(err)
	}
}

// drawMove draws a command about moves in a tenth of the cases, and nil otherwise.
func drawMove(t *rapid.T, s *State) Command {
	if rapid.IntRange(0, 9).Draw(t, "about moves") != 5 {
		return nil
	}
	n := rapid.SampledFrom(slices.Collect(s.AllNamespaces())).Draw(t, "namespace")
	id, p := rapid.Uint32Range(1, 2).Draw(t, "group"), n.Placement
	commands := []Command{
		&RequestMoves{Moves: []MoveOrder{{NamespaceID: n.Id, Target: id, Reason: "r"}}, BytesPerSecond: MoveRateMin, Force: true},
		&CancelMoves{NamespaceIDs: []uint64{n.Id}},
		&ReserveShardID{},
		&SetMoveRate{NamespaceID: n.Id, BytesPerSecond: uint64(id) * MoveRateMin},
		&OpenMove{MoveRefOf(n)},
		&RequestReshard{NamespaceID: n.Id, From: 1, Groups: []uint32{1, id}, BytesPerSecond: MoveRateMin, Force: true},
		&RequestSplit{Parent: placement.ShardID(n.Id), Children: []NewShard{{placement.ShardID(s.AppliedIndex() - 1), 1}, {placement.ShardID(s.AppliedIndex()), id}}},
		&UpdateReshard{NamespaceID: n.Id, Cancel: id == 1},
		&AbortMove{MoveRef: MoveRefOf(n), Final: id == 1, Reason: "r"},
		&AssignNamespace{ID: n.Id, Group: id, BeginEmpty: true, Discard: []uint32{3 - id}, DropAtMs: 7},
		&ChangeMove{
			NodeID: s.Group(id).GetPrimary(), GroupID: id, Epoch: s.Group(id).GetEpoch(), MetadataHistoryID: "m1", NamespaceID: n.Id,
			MoveID: p.GetMove().GetId(), Change: atollpb.MoveChange(rapid.IntRange(0, 3).Draw(t, "change")),
		},
	}
	return commands[rapid.IntRange(0, len(commands)-1).Draw(t, "command")]
}
