package stats

import (
	"cmp"
	"slices"
	"testing"
)

// Every counter of a namespace is part of the node's totals, also after the namespace was deleted. A reset clears it for
// INFO, but not for Prometheus.
func TestEveryCounterIsSummedAndReset(t *testing.T) {
	for c := range counterCount {
		live, deleted := new(Namespace), new(Namespace)
		all := []*Namespace{live, deleted}
		node := NewNode(1, func(yield func(*Namespace) bool) { slices.Values(all)(yield) }, func() (_, _, _ uint64) { return 100, 200, 300 })
		live.Add(c, 2)
		deleted.Add(c, 5)
		node.CountCalls(nil, CommandID{}, 3, 0, 0)
		for range 2 { // The second call finds nothing to remove.
			node.RetireNamespace(deleted, func() bool {
				was := len(all) == 2
				all = all[:1]
				return was
			})
		}
		countedByNode := map[Counter]uint64{Commands: 3, Connections: 100, RejectedConnections: 200, EvictedConnections: 300}
		if got, want := node.Counts().Of[c], cmp.Or(countedByNode[c], 7); got != want {
			t.Errorf("counter %d of the node is %d, want %d", c, got, want)
		}
		node.Reset()
		if node.Counts() != (Counts{}) || live.Counts().Of[c] != 2 {
			t.Errorf("counter %d after the node's reset: %v for the node, %v for the namespace", c, node.Counts().Of, live.Counts().Of)
		}
		live.Reset()
		if live.Counts() != (Counts{}) || live.Totals().Of[c] != 2 {
			t.Errorf("counter %d after the namespace's reset: %v, and %v in total", c, live.Counts().Of, live.Totals().Of)
		}
	}
}
