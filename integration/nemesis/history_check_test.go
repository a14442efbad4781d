package nemesis

import (
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// TestHistories checks that the history checkers accept legal histories and detect each kind of violation.
func TestHistories(t *testing.T) {
	at := func(call, end int, s step) step {
		s.key, s.call, s.end = "k", time.Duration(call), time.Duration(end)
		return s
	}
	tests := []struct {
		name    string
		history []step
		want    porcupine.CheckResult
	}{
		{"in order", []step{at(0, 1, step{kind: adds, word: "a;", length: 2}), at(2, 3, step{kind: reads, text: "a;"})}, porcupine.Ok},
		{"a lost write", []step{at(0, 1, step{kind: adds, word: "a;", length: 2}), at(2, 3, step{kind: reads, text: ""})}, porcupine.Illegal},
		{"a write done twice", []step{at(0, 1, step{kind: adds, word: "a;", length: 2}), at(2, 3, step{kind: reads, text: "a;a;"})}, porcupine.Illegal},
		{"two primaries", []step{at(0, 1, step{kind: adds, word: "a;", length: 2}), at(2, 3, step{kind: adds, word: "b;", length: 2})}, porcupine.Illegal},
		{"an unknown write that is done late", []step{
			at(0, 1, step{kind: adds, word: "a;", unknown: true}), at(2, 3, step{kind: reads, text: ""}), at(4, 5, step{kind: reads, text: "a;"}),
		}, porcupine.Ok},
		{"an unknown write that is undone", []step{
			at(0, 1, step{kind: adds, word: "a;", unknown: true}), at(2, 3, step{kind: reads, text: "a;"}), at(4, 5, step{kind: reads, text: ""}),
		}, porcupine.Illegal},
		{"a replacement", []step{
			at(0, 1, step{kind: adds, word: "a;", length: 2}), at(2, 3, step{kind: replaces, old: "a;", word: "b;", done: true}), at(4, 5, step{kind: reads, text: "a;b;"}),
		}, porcupine.Ok},
		{"a replacement of another text", []step{
			at(0, 1, step{kind: adds, word: "a;", length: 2}), at(2, 3, step{kind: replaces, old: "", word: "b;", done: true}), at(4, 5, step{kind: reads, text: "a;b;"}),
		}, porcupine.Illegal},
		{"a node that is behind", []step{at(0, 1, step{kind: adds, word: "a;", length: 2}), at(2, 3, step{kind: looks, text: ""})}, porcupine.Ok},
	}
	for _, tt := range tests {
		if got := linearizable(tt.history, time.Minute); got != tt.want {
			t.Errorf("%s: %v, want %v", tt.name, got, tt.want)
		}
	}
	history := []step{{kind: adds, word: "a;", length: 2}, {kind: looks, text: "a;"}, {kind: replaces, word: "b;"}, {kind: adds, word: "c;", unknown: true}}
	if gone := missing(history, ""); len(gone) != 1 || gone[0].word != "a;" {
		t.Errorf("lost %v", gone)
	}
	if gone := missing(history, "a;"); len(gone) != 0 {
		t.Errorf("lost %v of what is there", gone)
	}
	if s, bad := undone(history, "b;"); !bad || s.text != "a;" {
		t.Errorf("undone %v, %v", s, bad)
	}
	if s, bad := undone(history, "a;b;"); bad {
		t.Errorf("undone %v, which is there", s)
	}
}

// TestSurvivors checks that a key's order is still verified after a permitted loss.
func TestSurvivors(t *testing.T) {
	a := step{kind: adds, word: "a;", length: 2}
	b := step{kind: adds, word: "b;", length: 4}
	c := step{kind: adds, word: "c;", length: 4}
	unknown := step{kind: adds, word: "b;", unknown: true}
	read := func(text string) step { return step{kind: reads, text: text} }
	for _, tt := range []struct {
		name    string
		history []step // sequential; only the second and the third step may be lost
		final   string
		want    porcupine.CheckResult
	}{
		{"a lost tail", []step{a, b, read("a;b;"), c}, "a;c;", porcupine.Ok},
		{"an unknown write that is read and lost", []step{a, unknown, read("a;b;"), c}, "a;c;", porcupine.Ok},
		{"a replacement that a lost write stopped", []step{a, unknown, {kind: replaces, old: "a;", word: "x;"}, c}, "a;c;", porcupine.Ok},
		{"a lost write is read after the failover", []step{a, unknown, read("a;"), read("a;b;"), c}, "a;c;", porcupine.Illegal},
		{"a write is lost after the failover", []step{a, read("a;"), read("a;"), b, c}, "a;c;", porcupine.Illegal},
		{"a loss in the middle", []step{a, b, {kind: adds, word: "c;", length: 6}}, "a;c;", porcupine.Illegal},
		{"a stale read beside a loss", []step{a, b, read(""), c}, "a;c;", porcupine.Illegal},
		{"a read that skips a surviving write", []step{a, b, read("b;"), read("a;b;"), c}, "a;c;", porcupine.Illegal},
		{"a lost write that was done twice", []step{a, b, read("a;b;b;"), c}, "a;c;", porcupine.Illegal},
		{"a read of a word that was never written", []step{a, b, read("a;b;x;"), c}, "a;c;", porcupine.Illegal},
	} {
		history := append(tt.history, read(tt.final))
		for i := range history {
			history[i].call, history[i].end = time.Duration(2*i), time.Duration(2*i+1)
		}
		history = survivors(history, tt.final, func(s step) bool { return s.call == 2 || s.call == 4 })
		if got := linearizable(history, time.Minute); got != tt.want {
			t.Errorf("%s: %v, want %v", tt.name, got, tt.want)
		}
	}
}

func TestMayLose(t *testing.T) {
	seconds := func(from, to time.Duration) span { return span{from * time.Second, to * time.Second} }
	copies := []span{seconds(2, 3), seconds(30, 31)}
	failover := exposure{changes: []span{seconds(10, 11)}, copies: copies}
	late := exposure{changes: []span{seconds(40, 41)}, copies: copies}
	powerCut := exposure{powerCut: seconds(3, 20), copies: copies}
	for _, tt := range []struct {
		name       string
		exposure   exposure
		durability string
		op         span
		want       bool
	}{
		{"without a failover", exposure{}, "async", seconds(8, 9), false},
		{"before a failover", failover, "local", seconds(8, 9), true},
		{"replicated", failover, "replicated", seconds(8, 9), false},
		{"copied before the failover", failover, "async", seconds(0, 1), false},
		{"within the former primary's lease", failover, "async", seconds(13, 14), true},
		{"after that lease", failover, "async", seconds(15, 16), false},
		{"copied before a late failover", late, "async", seconds(25, 26), false},
		{"not copied before a late failover", late, "async", seconds(35, 36), true},
		{"async in a power cut", powerCut, "async", seconds(8, 9), true},
		{"local in a power cut", powerCut, "local", seconds(8, 9), false},
		{"after a power cut", powerCut, "async", seconds(21, 22), false},
	} {
		if got := tt.exposure.mayLose(tt.durability, tt.op); got != tt.want {
			t.Errorf("%s: may be lost: %v, want %v", tt.name, got, tt.want)
		}
	}
}
