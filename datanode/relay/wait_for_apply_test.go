package relay

import (
	"testing"
)

// TestLateMessagesHoldUpNobody: events of one namespace that wait for their writes are dropped where they are too many, and
// another's messages, which come by the same stream, pass.
func TestLateMessagesHoldUpNobody(t *testing.T) {
	r := New(Config{})
	l := newDelayQueue(r)
	l.perNamespace[1] = 1 // one waits already
	const size = 1 << 20
	for range bytesMax/size + 5 {
		if l.admit(&Message{Namespace: 1, Payload: make([]byte, size)}) {
			t.Fatal("a message passed one that waits")
		}
	}
	if r.dropped.Load() == 0 || l.bytes > bytesMax+2*size {
		t.Errorf("%d bytes wait, %d messages were dropped", l.bytes, r.dropped.Load())
	}
	if !l.admit(&Message{Namespace: 2}) {
		t.Error("another namespace's message waits")
	}
}
