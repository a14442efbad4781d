package command

import "testing"

// TestMarkAllReadyWithoutWaiters: a key can lose its last waiter after it was written. That must not break markAllReady, which a later
// command of the same transaction calls if it affects the whole namespace.
func TestMarkAllReadyWithoutWaiters(t *testing.T) {
	var b blockedClients
	sc := &scratch{ready: []dbKey{{0, "left"}, {0, "gone"}}}
	b.markAllReady(sc)
	if len(sc.ready) != 2 || b.first(sc.ready[0]) != 0 {
		t.Errorf("ready are %v", sc.ready)
	}
}
