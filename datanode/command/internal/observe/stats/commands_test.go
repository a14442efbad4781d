package stats

import "testing"

// Only a limited number of namespaces have per-command counters. The least active one loses its slot to a namespace that is twice as
// active, at a bounded cost.
func TestCommandStatsOwners(t *testing.T) {
	node, cmd := NewNode(10, nil, nil), CommandID{Index: 3}
	all := make([]*Namespace, ownersMax+2)
	call := func(i, n int) bool {
		all[i].Add(Commands, uint64(n))
		node.CountCalls(all[i], cmd, n, 0, 0)
		return all[i].byCommand.Load() != nil
	}
	for i := range all {
		all[i] = new(Namespace)
		if has, want := call(i, 10), i < ownersMax; has != want {
			t.Fatalf("namespace %d has counters: %v", i, has)
		}
	}
	last := len(all) - 1
	call(5, 3)
	for i := range ownersMax {
		if i != 7 {
			call(i, 10)
		}
	}
	if !call(last, 10) || all[7].byCommand.Load() != nil || len(node.owners.list) != ownersMax {
		t.Error("the busier one doesn't have the place of the one that did least")
	}
	if st := all[5].Command(cmd.Index); st.Times.Calls() != 23 {
		t.Errorf("namespace 5 has %d calls", st.Times.Calls())
	}
	if call(last-1, 10) {
		t.Error("one that isn't twice as busy has a place")
	}
	node.owners.remove(all[5])
	node.owners.remove(all[5])
	if !call(last-1, 1) || all[5].byCommand.Load() != nil {
		t.Error("the place of a namespace that is gone isn't taken")
	}
}
