package raftfsm

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The original cluster had the groups {a1 a2}, {b1}, which was drained, {c1 c2} and {d1}.
func TestClaimGroup(t *testing.T) {
	m := newCluster(t)
	for i, nodes := range [][]string{{"a1", "a2"}, {"b1"}, {"c1", "c2"}, {"d1"}} {
		if i > 0 {
			m.do(&CreateGroup{})
		}
		for _, id := range nodes {
			m.do(&RegisterNode{NodeID: id, FormatVersion: rpc.FormatNewest, Incarnation: "i", RESPAddr: "x:1", ClusterAddr: "x:2", NewHistoryID: "h" + id, Group: uint32(i + 1)})
		}
	}
	m.do(&ConfigureGroup{GroupID: 2, Draining: On})
	m.refused(CodePrecondition, &ClaimGroup{NodeID: "a1"})
	f, err := FromView(slices.Values(viewOf(m.State())))
	if err != nil {
		t.Fatal(err)
	}
	m = &machine{FSM: f, t: t, index: 100}
	begin := saveCommand()
	begin.DataHistoryID, begin.FormatVersion = "ha1", rpc.FormatNewest
	m.do(begin)
	m.refused(CodePrecondition, saveCommand())
	m.refused(CodeNotFound, &ClaimGroup{NodeID: "stranger"})

	var got []uint32
	for _, id := range []string{"d1", "v", "v", "w", "x", "y", "z"} {
		key := sha256.Sum256([]byte(id))
		m.do(&EnrollNode{NodeID: id, KeySHA256: key[:], Roles: []atollpb.NodeRole{atollpb.NodeRole_NODE_ROLE_DATA}})
		m.do(&ClaimGroup{NodeID: id})
		g, _ := m.State().AssignedOrRequestedGroup(id, 0)
		got = append(got, g.GetId())
	}
	if want := "[4 3 3 1 3 2 1]"; fmt.Sprint(got) != want {
		t.Errorf("the nodes have the groups %v, want %s", got, want)
	}
}
