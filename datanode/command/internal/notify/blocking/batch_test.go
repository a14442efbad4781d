package blocking

import "testing"

// A key can lose its last waiter after it was written. That must not break MarkAllServableKeysReady, which a later command of the same
// transaction calls if it affects the whole namespace.
func TestNoteAnyWriteWithoutWaiters(t *testing.T) {
	var q Queues[struct{}]
	b := Batch[struct{}]{ready: []Key{{0, "left"}, {0, "gone"}}}
	b.MarkAllServableKeysReady(&q, nil)
	if len(b.ready) != 2 || q.firstArrival(b.ready[0]) != 0 {
		t.Errorf("the ready keys are %v", b.ready)
	}
}
