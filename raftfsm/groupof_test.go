package raftfsm

import (
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// A command applies to the group of the node that it names. Only this test has a second group.
func TestGroupOf(t *testing.T) {
	m := newCluster(t)
	for _, id := range []string{"n1", "n2"} {
		m.do(register(id))
	}
	tx := &txn{reader: reader{m.State().db.Fork()}, index: 100, timeMs: 1, delta: new(atollpb.ViewFrame)}
	tx.putGroup(&atollpb.Group{Id: 2, Primary: "p", PrimaryIncarnation: "i", HistoryId: "h2", Epoch: 9, Replicas: []string{"r", "s"}})
	for id, want := range map[string]uint32{"n1": 1, "n2": 1, "p": 2, "r": 2, "s": 2, "new": 1} {
		if g := tx.GroupOfNode(id); g.GetId() != want {
			t.Errorf("node %s is in group %d, want %d", id, g.GetId(), want)
		}
	}
	if _, err := (&BeginEpoch{NodeID: "p", Incarnation: "i", HistoryID: "h2", Epoch: 9, LastIndex: 5}).apply(tx); err != nil {
		t.Fatal(err)
	}
	if first, second := tx.Group(1).Epoch, tx.Group(2).Epoch; first == 100 || second != 100 {
		t.Errorf("the epochs are %d and %d after the second group's primary has begun one", first, second)
	}
}
