package control

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// newCluster returns the state machine of a new cluster, whose admin token has the id "admin", and a function that
// applies a command.
func newCluster(t *testing.T) (*raftfsm.FSM, func(raftfsm.Command) raftfsm.Result) {
	t.Helper()
	fsm, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	index := uint64(0)
	apply := func(c raftfsm.Command) raftfsm.Result {
		t.Helper()
		data, err := fsm.Encode(raftfsm.Proposal{Command: c, TimeMs: 1})
		if err != nil {
			t.Fatal(err)
		}
		index++
		out, err := fsm.Apply(index, data)
		if err != nil || out.Refusal != nil {
			t.Fatal(out.Refusal, err)
		}
		return out.Result
	}
	apply(&raftfsm.InitCluster{
		ClusterID: "c", MetadataHistoryID: "h", TokenKey: make([]byte, raftfsm.HashBytes),
		AdminToken:   raftfsm.NewToken{ID: "admin", Hash: make([]byte, raftfsm.HashBytes), Role: atollpb.Role_ROLE_ADMIN},
		MetadataNode: raftfsm.MetadataNode{ID: "m", Incarnation: "i", ClusterAddr: "m:1"},
	})
	return fsm, apply
}

// A tombstone stays while the primary isn't registered, as after a restore: its rows are still there.
func TestTombstonesWaitForThePrimary(t *testing.T) {
	fsm, apply := newCluster(t)
	id := apply(&raftfsm.CreateNamespace{Name: "a"}).NamespaceID
	apply(&raftfsm.DeleteNamespace{ID: id})
	if ids := droppable(fsm.State()); len(ids) > 0 {
		t.Errorf("it would be forgotten: %v", ids)
	}
}

// A leader whose clock is ahead must not purge a namespace that may still be undeleted.
func TestGraceWaitsForTheSlowestClock(t *testing.T) {
	fsm, apply := newCluster(t)
	apply(&raftfsm.RegisterNode{NodeID: "a", Incarnation: "i", RESPAddr: "a:1", ClusterAddr: "a:2", NewHistoryID: "h"})
	if p := fsm.State().Group(1).GetPrimary(); p != "a" {
		t.Fatalf("the primary is %q", p)
	}
	now := time.UnixMilli(1 << 40)
	ids := map[string]uint64{}
	for name, late := range map[string]time.Duration{"a second ago": time.Second, "an hour ago": time.Hour, "in an hour": -time.Hour, "now": 0} {
		ids[name] = apply(&raftfsm.CreateNamespace{Name: fmt.Sprint("n", len(ids))}).NamespaceID
		apply(&raftfsm.DeleteNamespace{ID: ids[name], PurgeAtMs: now.Add(-late).UnixMilli()})
	}
	node := func(id string, behind, age time.Duration) Report {
		r := &atollpb.NodeReport{NodeId: id, State: atollpb.NodeState_NODE_STATE_SERVING, TimeMs: now.Add(-behind - age).UnixMilli()}
		return Report{r, age, age <= LiveMax}
	}
	silent := Report{&atollpb.NodeReport{NodeId: "silent"}, 0, true}
	older := Report{&atollpb.NodeReport{NodeId: "older", State: atollpb.NodeState_NODE_STATE_SERVING}, 0, true}
	for _, tt := range []struct {
		name    string
		reports []Report
		over    []string
		slow    string
	}{
		{"the primary is down", []Report{node("a", 0, time.Minute), node("b", 0, 0)}, nil, ""},
		{"clocks that agree", []Report{node("a", 0, time.Second), node("b", -time.Hour, 0), older}, []string{"an hour ago", "a second ago", "now"}, ""},
		{"one a little behind", []Report{node("a", 500*time.Millisecond, time.Second)}, []string{"an hour ago", "a second ago"}, ""},
		{"one a day behind", []Report{node("a", time.Second, 0), node("b", 24*time.Hour, 0), node("c", 0, 0)}, nil, "b"},
		{"one that is down a day behind", []Report{node("a", 0, 0), node("b", 24*time.Hour, time.Minute)}, []string{"an hour ago", "a second ago", "now"}, ""},
		{"one that has yet to report", []Report{node("a", 0, 0), silent}, nil, ""},
	} {
		over, slow := graceOver(fsm.State(), now, tt.reports)
		var want []uint64
		for _, name := range tt.over {
			want = append(want, ids[name])
		}
		if !slices.Equal(over, want) || slow.node != tt.slow {
			t.Errorf("%s: %v is over, want %v; the slow clock is %q, want %q", tt.name, over, want, slow.node, tt.slow)
		}
	}
}
