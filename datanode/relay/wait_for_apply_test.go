package relay

import (
	"testing"
)

// If too many of a namespace's notifications are waiting for their writes, further ones are dropped. Other namespaces'
// messages on the same stream still pass.
func TestLateMessagesHoldUpNobody(t *testing.T) {
	r := New(Config{})
	l := newDelayQueue(r)
	l.perNamespace[1] = 1 // As if one message were already waiting.
	const size = 1 << 20
	for range bytesMax/size + 5 {
		if l.enqueueUnlessDeliverable(&Message{Namespace: 1, Payload: make([]byte, size)}) {
			t.Fatal("a message passed one that waits")
		}
	}
	if r.dropped.Load() == 0 || l.bytes > bytesMax+2*size {
		t.Errorf("%d bytes wait, %d messages were dropped", l.bytes, r.dropped.Load())
	}
	if !l.enqueueUnlessDeliverable(&Message{Namespace: 2}) {
		t.Error("another namespace's message waits")
	}
}
