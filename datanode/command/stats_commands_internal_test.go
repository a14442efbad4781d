package command

import "testing"

// Only a limited number of namespaces have per-command counters. The least active one loses its slot to a namespace that is twice as
// active, at a bounded cost.
func TestCommandStatsOwners(t *testing.T) {
	e := &Executor{table: NewTable(All())}
	cmd := e.table.lookup("get")
	all := make([]*namespaceState, commandStatsOwnersMax+2)
	call := func(i, n int) bool {
		all[i].counters.commands.Add(uint64(n))
		if st := e.commandStats(all[i], cmd); st != nil {
			st.add(n, 0, 0)
		}
		return all[i].counters.byCommand.Load() != nil
	}
	for i := range all {
		all[i] = &namespaceState{id: uint64(i)}
		if has, want := call(i, 10), i < commandStatsOwnersMax; has != want {
			t.Fatalf("namespace %d has counters: %v", i, has)
		}
	}
	last := len(all) - 1
	call(5, 3)
	for i := range commandStatsOwnersMax {
		if i != 7 {
			call(i, 10)
		}
	}
	if !call(last, 10) || all[7].counters.byCommand.Load() != nil || len(e.stats.owners.list) != commandStatsOwnersMax {
		t.Error("the busier one doesn't have the place of the one that did least")
	}
	if st := (*all[5].counters.byCommand.Load()).of(cmd); st.times.calls() != 23 {
		t.Errorf("namespace 5 has %d calls", st.times.calls())
	}
	if call(last-1, 10) {
		t.Error("one that isn't twice as busy has a place")
	}
	e.stats.owners.dismiss(all[5])
	e.stats.owners.dismiss(all[5])
	if !call(last-1, 1) || all[5].counters.byCommand.Load() != nil {
		t.Error("the place of a namespace that is gone isn't taken")
	}
}
