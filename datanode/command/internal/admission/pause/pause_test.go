package pause

import "testing"

// Any client's next batch removes an expired pause, so that later batches skip the check.
func TestExpiredPausesAreRemoved(t *testing.T) {
	var p Pauses
	p.Set(7, 100, false, 0)
	p.Set(8, 300, false, 0)
	for _, c := range []struct {
		nowMS  int64
		pauses int
	}{{99, 2}, {100, 1}, {299, 1}, {300, 0}} {
		if p.Applies(9, c.nowMS) {
			t.Errorf("at %d ms another namespace is paused", c.nowMS)
		}
		if len(p.byScope) != c.pauses || p.Any() != (c.pauses > 0) {
			t.Errorf("at %d ms %d pauses are kept, and Any is %t; want %d", c.nowMS, len(p.byScope), p.Any(), c.pauses)
		}
	}
	p.Set(7, 500, false, 400)
	if left, _, _ := p.Remaining(7, 400); left.Milliseconds() != 100 || !p.Any() {
		t.Errorf("a new pause holds for %s", left)
	}
}
