package command

import "testing"

// TestPauseOver checks that any session's next batch removes an expired pause, so that later batches skip the check.
func TestPauseOver(t *testing.T) {
	var p pauses
	p.set(7, pause{untilMS: 100}, 0)
	p.set(8, pause{untilMS: 300}, 0)
	anonymous := &Session{}
	anonymous.auth.grant.NamespaceID = 9
	for _, c := range []struct {
		nowMS int64
		parts int
	}{{99, 2}, {100, 1}, {299, 1}, {300, 0}} {
		if left, _, _ := p.remaining(anonymous, c.nowMS); left != 0 {
			t.Errorf("at %d ms a stranger waits %s", c.nowMS, left)
		}
		if len(p.byScope) != c.parts || p.active.Load() != (c.parts > 0) {
			t.Errorf("at %d ms %d pauses are kept, any is %t; want %d", c.nowMS, len(p.byScope), p.active.Load(), c.parts)
		}
	}
	p.set(7, pause{untilMS: 500}, 400)
	paused := &Session{}
	paused.auth.grant.NamespaceID = 7
	if left, _, _ := p.remaining(paused, 400); left.Milliseconds() != 100 || !p.active.Load() {
		t.Errorf("a new pause holds for %s", left)
	}
}
