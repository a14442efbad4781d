package raftfsm

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc"
)

// joins returns the registration of a node that asks for a group.
func joins(id string, group uint32) *RegisterNode {
	c := register(id)
	c.Group, c.Boot, c.FormatVersion = group, "boot", rpc.FormatNewest
	return c
}

// withSecondGroup returns a cluster with node a in group 1, and node b in group 2.
func withSecondGroup(t *testing.T) *machine {
	m := newMachine(t)
	start := initCluster()
	start.FormatVersion = rpc.FormatNewest
	m.do(start)
	m.do(&CreateGroup{})
	m.do(joins("a", 0))
	m.do(joins("b", 2))
	return m
}

func TestGroupsNeedFormat3(t *testing.T) {
	for _, c := range []Command{
		&CreateGroup{}, &RemoveGroup{ID: 2}, &RegisterNode{Group: 2}, &CreateInvite{Group: 2}, &CreateNamespace{Group: 2},
		&CreateNamespace{ClusterMode: true}, &UpdateNamespace{ClusterMode: On}, &ConfigureGroup{Draining: On},
		&CreateNamespace{GroupSelector: []SetLabel{{Key: "a"}}}, &UpdateNamespace{SetSelector: true},
	} {
		if _, err := newCodec().encode(Proposal{Command: c}, feature.Groups.Format()-1); !errors.Is(err, &Error{Code: CodeUpgradePending}) {
			t.Errorf("%T%+v: %v", c, c, err)
		}
	}
}

func TestNodeStaysInItsGroup(t *testing.T) {
	m := withSecondGroup(t)
	m.do(joins("b", 0))
	m.refused(CodePrecondition, joins("b", 1))
	m.refused(CodePrecondition, joins("a", 2))
	m.refused(CodePrecondition, joins("c", 3)) // As after a restore of metadata from before group 3.
	if s := m.State(); s.GroupOfNode("b").Id != 2 || len(s.Group(1).Replicas) > 0 || s.Node("c") != nil {
		t.Errorf("the groups are %v", slices.Collect(s.Groups()))
	}
}

func TestGroupIDIsNotGuessedAfterARestore(t *testing.T) {
	m := withSecondGroup(t)
	start := initCluster()
	token := start.AdminToken
	token.ID, token.Hash = "restore", slices.Repeat([]byte{9}, HashBytes)
	m.do(&RestoreCluster{MetadataHistoryID: "restored", MetadataNode: start.MetadataNode, AdminToken: token})
	m.refused(CodePrecondition, &CreateGroup{})
	m.do(&CreateGroup{ID: 7})
	if m.do(&CreateGroup{}); m.State().Group(8) == nil {
		t.Errorf("the groups are %v", slices.Collect(m.State().Groups()))
	}
}

// After a restore of older metadata, an operator can give a new group the id of a forgotten one. The nodes of the forgotten group
// have the only copy of its data, so they must not be told to discard it.
func TestDataOfAForgottenGroupIsKept(t *testing.T) {
	m := withSecondGroup(t)
	old := joins("old", 3)
	old.HasData, old.DataHistoryID, old.DataEpoch = true, "forgotten", m.State().Revision()
	for _, c := range []Command{&CreateGroup{}, joins("new", 3)} {
		m.do(c)
		if err := m.refused(CodePrecondition, old); strings.Contains(err.Message, "--discard-data") {
			t.Errorf("after %T: %v", c, err)
		}
	}
}

// Data that is newer than the metadata blocks new epochs only in its own group.
func TestNewerDataOfAnotherGroup(t *testing.T) {
	m := withSecondGroup(t)
	newer := joins("c", 2)
	newer.HasData, newer.DataHistoryID, newer.DataEpoch = true, "later", m.do(&CreateNamespace{Name: "x"}).Revision
	m.do(newer)
	tx := m.State().beginTxn(100, 1)
	if first, second := tx.checkNodeHasNewestData(tx.Group(1), "a", 0), tx.checkNodeHasNewestData(tx.Group(2), "b", 0); first != nil || second == nil {
		t.Errorf("group 1: %v; group 2: %v", first, second)
	}
}

func TestPlacementOfNewNamespaces(t *testing.T) {
	m := withSecondGroup(t)
	first, second := m.do(&CreateNamespace{Name: "first", Group: 1}), m.do(&CreateNamespace{Name: "second", Group: 2})
	if s := m.State(); s.Namespace(first.NamespaceID).Placement != nil || s.OwnerGroup(s.Namespace(second.NamespaceID)).Id != 2 {
		t.Errorf("the namespaces are %v", slices.Collect(s.AllNamespaces()))
	}
	m.do(&ConfigureGroup{GroupID: 2, Draining: On})
	m.refused(CodePrecondition, &CreateNamespace{Name: "third", Group: 2})
}

func TestRemoveGroup(t *testing.T) {
	m := withSecondGroup(t)
	refused := func(why string) {
		t.Helper()
		for _, c := range []Command{&RemoveGroup{ID: 2}, &RemoveNode{ID: "b"}} {
			if err := m.refused(CodePrecondition, c); !strings.Contains(err.Message, why) {
				t.Errorf("%T: got %q, want %q", c, err, why)
			}
		}
	}
	moving := m.do(&CreateNamespace{Name: "moving"}).NamespaceID
	m.do(&RequestMoves{Moves: []MoveOrder{{NamespaceID: moving, Target: 2}}})
	refused("is being moved to group 2")
	m.do(&CancelMoves{NamespaceIDs: []uint64{moving}})

	owned := m.do(&CreateNamespace{Name: "owned", Group: 2}).NamespaceID
	refused(`owns namespace "owned"`)
	m.do(&DeleteNamespace{ID: owned, PurgeAtMs: 1 << 50})
	refused("can still be undeleted")
	m.do(&PurgeNamespace{ID: owned})

	old := m.State().Group(2)
	m.do(&RemoveNode{ID: "b"})
	back := joins("b", 2)
	back.HasData, back.DataHistoryID, back.DataEpoch = true, old.HistoryId, old.Epoch
	m.refused(CodePrecondition, back)

	before := m.State().Revision()
	m.do(&RemoveGroup{ID: 2})
	if deltas, _ := m.Feed().Since(before); len(deltas) != 1 || !slices.Equal(deltas[0].RemovedGroups, []uint32{2}) {
		t.Errorf("the feed has %v", deltas)
	}
	m.refused(CodeInvalid, &CreateGroup{ID: 2})
	if m.do(&CreateGroup{}); m.State().Group(3) == nil {
		t.Error("the next group is not group 3")
	}
}

// drawGroups draws a command about groups in a sixth of the cases, and nil otherwise.
func drawGroups(t *rapid.T) Command {
	id := rapid.Uint32Range(0, 3)
	switch rapid.IntRange(1, 30).Draw(t, "groups") {
	case 1:
		return &CreateGroup{ID: id.Draw(t, "group"), Labels: []SetLabel{{Key: rapid.SampledFrom([]string{"disk", "!"}).Draw(t, "key")}}}
	case 2:
		return &RemoveGroup{ID: id.Draw(t, "group")}
	case 3:
		return &ConfigureGroup{GroupID: id.Draw(t, "group"), Draining: Switch(rapid.IntRange(1, 3).Draw(t, "draining"))}
	case 4:
		return joins(rapid.SampledFrom([]string{"n1", "n2", "n3"}).Draw(t, "node"), id.Draw(t, "group"))
	case 5:
		return &CreateNamespace{Name: rapid.SampledFrom([]string{"a", "b"}).Draw(t, "name"), Group: id.Draw(t, "group"), ClusterMode: true}
	}
	return nil
}
