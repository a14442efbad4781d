package workload

import (
	"strings"
	"testing"
)

// goodRound returns one acknowledged operation of each kind, one after the other, and the state that they leave.
func goodRound() (history, ledger) {
	operations := []operation{
		{action: setOnce, id: "once"},
		{action: setAndWait, id: "wait", copied: true},
		{action: push, id: "first"},
		{action: push, id: "second"},
		{action: take, id: "first"},
		{action: transfer, id: "multi", from: 0, to: 1, amount: 5},
		{action: transferByScript, id: "script", from: 1, to: 2, amount: 3},
		{action: audit},
		{action: take},
	}
	return sequence(operations...), ledger{
		once: map[string]string{"once": "once", "wait": "wait"}, queue: []string{"first", "second"}, taken: 1,
		applied: map[string]string{"multi": "1", "script": "1"}, balances: [accounts]int{-5, 2, 3},
	}
}

// TestLedger checks that checkLedger accepts legal outcomes and detects each kind of illegal outcome.
func TestLedger(t *testing.T) {
	for _, tt := range []struct {
		name   string
		async  bool // acknowledged operations may be lost
		change func(operations []operation, s *ledger)
		want   string // prefix of the only expected violation; empty if none is expected
	}{
		{"nothing wrong", false, func([]operation, *ledger) {}, ""},
		{"a lost key", false, func(_ []operation, s *ledger) { delete(s.once, "once") }, "lost:"},
		{"a lost async key", true, func(_ []operation, s *ledger) { delete(s.once, "once") }, ""},
		{"an unknown write that is absent", false, func(l []operation, s *ledger) { l[0].outcome = unknown; delete(s.once, "once") }, ""},
		{"an unknown write that is present", false, func(l []operation, _ *ledger) { l[0].outcome = unknown }, ""},
		{"a refused write that is present", true, func(l []operation, _ *ledger) { l[0].outcome = refused }, "refused and executed"},
		{"a repeated SET NX", true, func(l []operation, _ *ledger) { l[0].declined = true }, "executed twice"},
		{"another value", true, func(_ []operation, s *ledger) { s.once["once"] = "wait" }, "wrong value"},
		{"a key of nobody", true, func(_ []operation, s *ledger) { s.once["x"] = "x" }, "nobody wrote"},
		{"a loss after WAIT", true, func(_ []operation, s *ledger) { delete(s.once, "wait") }, "lost:"},
		{"a loss after a WAIT that timed out", true, func(l []operation, s *ledger) { l[1].copied = false; delete(s.once, "wait") }, ""},
		{"a lost job", false, func(_ []operation, s *ledger) { s.queue = s.queue[:1] }, "lost:"},
		{"a job pushed twice", true, func(_ []operation, s *ledger) { s.queue = append(s.queue, "second") }, "executed twice"},
		{"a taken job that waits again", false, func(_ []operation, s *ledger) { s.taken = 0 }, "lost:"},
		{"jobs in another order", true, func(_ []operation, s *ledger) { s.queue, s.taken = []string{"second", "first"}, 0 }, "out of order"},
		{"concurrent pushes in any order", true, func(l []operation, s *ledger) { l[2].end, s.queue, s.taken = l[3].end, []string{"second", "first"}, 0 }, ""},
		{"a job delivered twice", false, func(l []operation, _ *ledger) { l[8].id = "first" }, "delivered twice"},
		{"an async job delivered twice", true, func(l []operation, _ *ledger) { l[8].id = "first" }, ""},
		{"a job that vanished", true, func(_ []operation, s *ledger) { s.taken = 2 }, "taken and never delivered"},
		{"a job whose reply was lost", false, func(l []operation, s *ledger) { l[8].outcome, s.taken = unknown, 2 }, ""},
		{"half a transaction", true, func(_ []operation, s *ledger) { s.balances[0] = 0 }, "not atomic"},
		{"a script without its last call", true, func(_ []operation, s *ledger) { delete(s.applied, "script") }, "not atomic"},
		{"a lost transaction", false, func(_ []operation, s *ledger) { delete(s.applied, "multi"); s.balances = [accounts]int{0, -3, 3} }, "lost:"},
		{"a script run twice", true, func(_ []operation, s *ledger) { s.applied["script"], s.balances = "2", [accounts]int{-5, -1, 6} }, "executed twice"},
		{"a read inside a transfer", true, func(l []operation, _ *ledger) { l[7].amount = 5 }, "read a part"},
	} {
		h, s := goodRound()
		tt.change(h.operations, &s)
		if tt.async {
			h.exposures = []Exposure{{To: second(100), Survives: Replicated}}
		}
		found := h.checkLedger(s)
		if tt.want == "" && len(found) > 0 || tt.want != "" && (len(found) != 1 || !strings.HasPrefix(found[0].Text, tt.want)) {
			t.Errorf("%s: found %q, want %q", tt.name, found, tt.want)
		}
	}
}
