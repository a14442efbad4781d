package raftfsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (m *machine) reserveShards(groups ...uint32) (shards []NewShard) {
	for _, g := range groups {
		shards = append(shards, NewShard{placement.ShardID(m.do(&ReserveShardID{}).NamespaceID), g})
	}
	return shards
}

func TestCreateShardsRefusals(t *testing.T) {
	m := newMovingCluster(t)
	shards := m.reserveShards(1, 2)
	a, b := shards[0], shards[1]
	for _, bad := range [][]NewShard{{b, a}, {a, a}, {{0, 1}, a}, {a, {1 << 30, 1}}, {{placement.ShardID(m.id), 1}, a}} {
		m.refused(CodeConflict, &CreateNamespace{Name: "wide", Shards: bad})
	}
	m.refused(CodeInvalid, &CreateNamespace{Name: "wide", Shards: shards[:1]})
	m.refused(CodeInvalid, &CreateNamespace{Name: "wide", Shards: make([]NewShard, 257)})
	m.refused(CodePrecondition, &CreateNamespace{Name: "wide", Shards: []NewShard{a, {b.ID, 9}}})
	id := m.do(&CreateNamespace{Name: "wide", Shards: shards}).NamespaceID
	m.refused(CodeConflict, &CreateNamespace{Name: "again", Shards: shards})
	m.refused(CodeInvalid, &UpdateNamespace{ID: id, Limits: []SetLimit{{Kind: LimitKeys, Hard: 1}}})
	m.refused(CodePrecondition, &RequestMoves{Moves: []MoveOrder{{NamespaceID: id, Target: 2}}})
	m.refused(CodePrecondition, &AssignNamespace{ID: id, Group: 2})
	m.refused(CodeNotFound, &DeleteNamespace{ID: uint64(a.ID)})
}

func TestShardsMoveOneByOne(t *testing.T) {
	m := newMovingCluster(t)
	m.do(&DeleteNamespace{ID: m.id})
	shards := m.reserveShards(1, 1, 1)
	id := m.do(&CreateNamespace{Name: "wide", Shards: shards, Durability: atollpb.Durability_DURABILITY_REPLICATED}).NamespaceID
	order := []placement.ShardID{shards[2].ID, shards[0].ID, shards[1].ID}
	want := func(state atollpb.MoveState, ids ...placement.ShardID) {
		t.Helper()
		restored := newMachine(t)
		if err := restored.Restore(bytes.NewReader(dump(t, m.State()))); err != nil {
			t.Fatal(err)
		}
		for _, from := range []*State{m.State(), restored.State()} {
			var got []placement.ShardID
			for s := range from.ShardsByMoveState(state) {
				got = append(got, from.Shard(s.ID).ID)
			}
			if !slices.Equal(got, ids) {
				t.Fatalf("%v: got %v, want %v", state, got, ids)
			}
		}
	}
	for _, shard := range order {
		m.do(&RequestMoves{Moves: []MoveOrder{{NamespaceID: uint64(shard), Target: 2}}})
		m.id, m.move = uint64(shard), m.do(&OpenMove{m.State().Shard(shard).MoveRef()}).Revision
	}
	want(placement.Running, order...)
	m.do(m.change(2, atollpb.MoveChange_MOVE_CHANGE_SWITCH))
	want(placement.Done, order[2])
	if s := m.State(); s.ReplicatedNamespaceCount(1) != 1 || s.ReplicatedNamespaceCount(2) != 1 {
		t.Errorf("the counts are %+v, want the namespace once in each group", s.counts)
	}
	m.do(&ForcePromotion{Target: "b2", NewHistoryID: "new"})
	want(placement.Queued, order[:2]...)
	m.do(&DeleteNamespace{ID: id, PurgeAtMs: 1 << 40})
	want(placement.Queued)

	m.do(&RemoveNode{ID: "b"})
	m.refused(CodePrecondition, &RemoveNode{ID: "b2"})
	m.do(&PurgeNamespace{ID: id})
	m.do(&RemoveNode{ID: "b2"})
	for _, s := range AllShards(m.State().Namespace(id)) {
		if placement.StaleIn(s.Placement, 2) != nil {
			t.Errorf("%v still lists a copy in a group without nodes", s)
		}
	}
}

func TestAuditOfManyShards(t *testing.T) {
	m := newMovingCluster(t)
	shards := m.reserveShards(slices.Repeat([]uint32{1}, placement.ShardsMax)...)
	m.do(&CreateNamespace{Name: "wide", Shards: shards, Tokens: []NewToken{token("first")}})
	m.do(&RequestMoves{Moves: []MoveOrder{{NamespaceID: uint64(shards[255].ID), Target: 2}}})
	records := slices.Collect(m.State().Audit(m.move))
	if len(records) != 2 {
		t.Fatalf("%d records, want 2", len(records))
	}
	if text := fmt.Sprint(records[0].Changes); !strings.Contains(text, "slots 0-63 in group 1") || !strings.Contains(text, "token first") || records[0].Omitted == 0 {
		t.Errorf("the creation: %s", text)
	}
	if text := fmt.Sprint(records[1].Changes); !strings.Contains(text, fmt.Sprintf("shards.%d.placement.request.target  2", shards[255].ID)) || len(records[1].Changes) > 10 {
		t.Errorf("the move: %s", text)
	}
}

func TestGroupOfAPendingShardStays(t *testing.T) {
	m := newSplittingCluster(t)
	m.do(&RemoveNode{ID: "b2"})
	m.refused(CodePrecondition, &RemoveNode{ID: "b"})
	m.do(&UpdateReshard{NamespaceID: m.id, Cancel: true})
	m.do(&RemoveNode{ID: "b"})
	if shards := m.State().Namespace(m.id).Shards; len(shards) != 1 || shards[0].Placement.Owner != 1 {
		t.Errorf("the abandoned children are %v, want only that of group 1", shards)
	}
}
