package raftfsm

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	grouprules "github.com/atolldb/atoll/rpc/group"
)

func registers(id, boot string) *RegisterNode {
	return &RegisterNode{
		NodeID: id, Incarnation: "i1", RESPAddr: id + ":1", ClusterAddr: id + ":2", NewHistoryID: "h-" + id, FormatVersion: rpc.FormatNewest, Boot: boot,
	}
}

func recordIn(t *testing.T, m *machine) grouprules.Record {
	t.Helper()
	r, ok := grouprules.RecordOf(m.State().Group(firstGroup))
	if !ok {
		t.Fatal("the group has no record")
	}
	return r
}

// A group's failover configuration is created when the primary registers with a boot id. The other nodes join it when they
// register with theirs.
func TestRecordBegins(t *testing.T) {
	m := newCluster(t)
	m.do(registers("a", ""))
	m.do(registers("b", "1"))
	m.refused(CodePrecondition, &ChangeGroup{GroupID: firstGroup})
	m.do(registers("a", "1"))
	r := recordIn(t, m)
	a, b := grouprules.Member{Node: "a", Incarnation: "i1", Boot: "1"}, grouprules.Member{Node: "b", Incarnation: "i1", Boot: "1"}
	if r.Primary != a || len(r.InSync) != 1 || r.MinInSync != 1 || r.Failover != grouprules.Arming || r.IsStale(a) || !r.IsStale(b) {
		t.Errorf("it begins as %+v", r)
	}
	m.do(registers("b", "1"))
	m.do(&ChangeGroup{GroupID: firstGroup, Change: grouprules.Change{Kind: grouprules.Add, Revision: recordIn(t, m).Revision, Member: b}})
	m.refused(CodeConflict, &ChangeGroup{GroupID: firstGroup, Change: grouprules.Change{Kind: grouprules.Remove, Revision: r.Revision, Member: b}})
	r = recordIn(t, m)
	if len(r.InSync) != 2 || r.MinInSync != 2 {
		t.Errorf("with a second member it is %+v", r)
	}
	m.refused(CodeInvalid, &ConfigureGroup{GroupID: firstGroup, MinInSync: 3})
	m.do(&ChangeGroup{GroupID: firstGroup, Change: grouprules.Change{
		Kind: grouprules.Lead, Revision: r.Revision, Member: b, Ended: true,
		Log: grouprules.Log{History: r.History, Epochs: r.Epochs, Last: 9},
	}})
	g := m.State().Group(firstGroup)
	if last := g.Epochs[len(g.Epochs)-1]; g.Primary != "b" || g.Epoch != m.index || last.Epoch != m.index || last.StartIndex != 10 || len(g.Replicas) != 1 {
		t.Errorf("b leads as %v", g)
	}
	m.refused(CodePrecondition, &BeginEpoch{NodeID: "b", Incarnation: "i1", HistoryID: g.HistoryId, Epoch: g.Epoch, LastIndex: 9})
	m.do(&RemoveNode{ID: "a"})
	if r = recordIn(t, m); len(r.Nodes) != 1 || r.MinInSync != 1 {
		t.Errorf("alone it is %+v", r)
	}
	if m.State().Group(firstGroup).Record.Failover != atollpb.Failover_FAILOVER_ARMING {
		t.Error("failover is on, though nobody has armed it")
	}
}

// A restore drops the groups' failover configurations, because they miss all changes since the backup. They are created again
// when the primary registers. Namespaces retain their durability level.
func TestRestoreForgetsRecords(t *testing.T) {
	m := trio(t)
	id := m.do(&CreateNamespace{Name: "a", Durability: durable}).NamespaceID
	m.do(restoreCommand())
	if g := m.group(); g.Record != nil || g.Primary != "a" || len(g.Replicas) != 2 || m.State().Namespace(id).Durability != durable {
		t.Errorf("the group is %v", g)
	}
	m.do(registers("b", "1"))
	m.do(registers("a", "1"))
	if r := recordIn(t, m); len(r.Nodes) != 3 || len(r.InSync) != 1 {
		t.Errorf("it begins anew as %+v", r)
	}
}

// trio returns a cluster with the three in-sync nodes a, b and c. a is the primary.
func trio(t *testing.T) *machine {
	t.Helper()
	m := newCluster(t)
	for _, id := range []string{"a", "b", "c"} {
		m.do(registers(id, "1"))
	}
	for _, id := range []string{"b", "c"} {
		r := recordIn(t, m)
		m.do(&ChangeGroup{GroupID: firstGroup, Change: grouprules.Change{Kind: grouprules.Add, Revision: r.Revision, Member: memberIn(r, id)}})
	}
	return m
}

// A drained node stays out of the in-sync set until it restarts. It isn't removed if it is the primary, or if min_insync needs it.
func TestDrain(t *testing.T) {
	m := trio(t)
	m.do(&ConfigureMember{NodeID: "a", Draining: On}) // The primary stays in the set until its switchover.
	if r := recordIn(t, m); len(r.InSync) != 3 {
		t.Errorf("with a draining primary it is %+v", r)
	}
	m.refused(CodeNotFound, &ConfigureMember{NodeID: "nobody", Draining: On})
	m.refused(CodeInvalid, &ConfigureMember{NodeID: "b", Leads: 3})
	add := func(id string) *ChangeGroup {
		r := recordIn(t, m)
		return &ChangeGroup{GroupID: firstGroup, Change: grouprules.Change{Kind: grouprules.Add, Revision: r.Revision, Member: memberIn(r, id)}}
	}
	m.do(&ConfigureMember{NodeID: "b", Draining: On, Leads: Off})
	if r := recordIn(t, m); len(r.InSync) != 2 || !r.Nodes[1].Draining || !r.Nodes[1].Follows {
		t.Errorf("drained, it is %+v", r)
	}
	m.refused(CodePrecondition, add("b"))
	m.do(&ConfigureMember{NodeID: "c", Draining: On})
	if r := recordIn(t, m); len(r.InSync) != 2 {
		t.Errorf("below min_insync it is %+v", r)
	}
	m.do(registers("b", "1"))
	m.do(add("b"))
	m.do(&ConfigureMember{NodeID: "c", Draining: Off})
	if r := recordIn(t, m); len(r.InSync) != 3 || r.Nodes[1].Draining || r.Nodes[2].Draining || !r.Nodes[1].Follows {
		t.Errorf("after it has come back it is %+v", r)
	}
}

// The audit record of each change to a group describes the change in a few fields.
func TestAuditOfGroups(t *testing.T) {
	m := trio(t)
	r := recordIn(t, m)
	for _, tt := range []struct {
		c    Command
		want string
	}{
		{
			&ChangeGroup{GroupID: firstGroup, Change: grouprules.Change{
				Kind: grouprules.Lead, Revision: r.Revision, Member: memberIn(r, "b"), Log: grouprules.Log{History: r.History, Epochs: r.Epochs, Last: 9},
			}},
			"change-primary, primary: a to b, replicas: b c to a c, in_sync: a b c to b c, epoch: 2 to 7, epochs: 2=1 to 2=1 7=10",
		},
		{&ConfigureGroup{GroupID: firstGroup, MinInSync: 1, Failover: Off}, "configure-group, record.min_insync: 2 to 1, record.failover: failover_arming to failover_off"},
		{&ConfigureMember{NodeID: "c", Leads: Off}, "configure-member, record.nodes: a b c to a b c=follows"},
		{&ConfigureMember{NodeID: "c", Draining: On}, "configure-member, in_sync: b c to b, record.nodes: a b c=follows to a b c=draining=follows"},
		{registers("c", "2"), "register-node, record.nodes: a b c=draining=follows to a b c=follows"},
		{registers("c", "3"), "register-node, record.revision: 11 to 12, record.nodes: a=i1=1 b=i1=1 c=i1=2=follows to a=i1=1 b=i1=1 c=i1=3=follows"},
	} {
		m.do(tt.c)
		list := records(m.State())
		last := list[len(list)-1]
		var got strings.Builder
		got.WriteString(last.Action)
		for _, c := range last.Changes {
			got.WriteString(fmt.Sprintf(", %s: %s to %s", c.Field, c.Before, c.After))
		}
		if got.String() != tt.want {
			t.Errorf("%s\nwant %s", got.String(), tt.want)
		}
	}
}

// A lower failover_after is pending until the leader finishes it, and another value replaces it.
func TestLowerFailoverAfter(t *testing.T) {
	m := newCluster(t)
	m.do(registers("a", "1"))
	set := func(ms int64) *ConfigureGroup {
		return &ConfigureGroup{GroupID: firstGroup, FailoverAfterMs: ms, MayLower: true}
	}
	m.refused(CodeInvalid, &ConfigureGroup{GroupID: firstGroup, FailoverAfterMs: 2000})
	m.refused(CodeInvalid, set(999))
	for _, step := range []struct {
		command        *ConfigureGroup
		value, pending time.Duration
	}{
		{set(2000), 3 * time.Second, 2 * time.Second},
		{&ConfigureGroup{GroupID: firstGroup, MinInSync: 1}, 3 * time.Second, 2 * time.Second},
		{set(3000), 3 * time.Second, 0},
		{set(1000), 3 * time.Second, time.Second},
		{set(9000), 9 * time.Second, 0},
	} {
		m.do(step.command)
		if r := recordIn(t, m); r.FailoverAfter != step.value || r.Lowering.To != step.pending {
			t.Errorf("after %+v the value is %v, and %v is pending", step.command, r.FailoverAfter, r.Lowering.To)
		}
	}
	requireFormat5(t, set(2000))
	requireFormat5(t, &ChangeGroup{Change: grouprules.Change{Kind: grouprules.FinishLowering}})
}

func requireFormat5(t *testing.T, c Command) {
	t.Helper()
	_, err := newCodec().encode(Proposal{Command: c}, 4)
	if refusal, ok := errors.AsType[*Error](err); !ok || refusal.Code != CodeUpgradePending {
		t.Errorf("%+v at format version 4: %v", c, err)
	}
}
