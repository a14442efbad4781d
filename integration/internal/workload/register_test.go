package workload

import (
	"slices"
	"testing"
	"time"
)

func second(n int) time.Time { return time.Unix(int64(n), 0) }

// sequence returns the history of an async tenant in which operation i lasts from second 2i to second 2i+1.
func sequence(operations ...operation) history {
	for i := range operations {
		o := &operations[i]
		o.call, o.end = second(2*i), second(2*i+1)
		if o.outcome == "" {
			o.outcome = acknowledged
		}
	}
	return history{operations: operations}
}

func TestRegister(t *testing.T) {
	add := func(id string, length int) operation { return operation{action: appendWord, id: id, length: length} }
	read := func(text string) operation { return operation{action: readCurrent, text: text} }
	look := func(text string) operation { return operation{action: readLocal, text: text} }
	swap := func(old string) operation { return operation{action: compareAndSet, id: "b", text: old} }
	a := add("a", 2)
	b := add("b", 4)
	c := add("c", 4)
	maybe := operation{action: appendWord, id: "b", outcome: unknown}
	declined := operation{action: compareAndSet, id: "x", text: "a;", declined: true}
	for _, tt := range []struct {
		name     string
		history  history
		failover bool // The second and third operations may be lost.
		final    string
		want     Rule
	}{
		{"in order", sequence(a, read("a;")), false, "a;", ""},
		{"a lost write", sequence(a), false, "", Loss},
		{"a stale read", sequence(a, read("")), false, "a;", Order},
		{"a read of a later write", sequence(read("a;"), a), false, "a;", Order},
		{"a write done twice", sequence(a), false, "a;a;", Integrity},
		{"a refused write", sequence(operation{id: "a", outcome: refused}), false, "a;", Integrity},
		{"another tenant's write", sequence(a), false, "a;x;", Integrity},
		{"an unknown write that is done late", sequence(maybe, read(""), read("b;")), false, "b;", ""},
		{"an unknown write that is undone", sequence(maybe, read("b;")), false, "", Loss},
		{"a replacement", sequence(a, swap("a;"), declined), false, "a;b;", ""},
		{"a replacement of another text", sequence(a, swap("")), false, "a;b;", Integrity},
		{"a replacement declined too early", sequence(a, declined, b), false, "a;b;", Order},
		{"a replacement declined without a cause", sequence(a, declined), false, "a;", Loss},
		{"a node that is behind", sequence(a, look("")), false, "a;", ""},
		{"a local read that is undone", sequence(maybe, look("b;")), false, "", Loss},
		{"a lost tail", sequence(a, b, read("a;b;"), c), true, "a;c;", ""},
		{"an unknown write that is read and lost", sequence(a, maybe, read("a;b;"), c), true, "a;c;", ""},
		{"a replacement that a lost write stopped", sequence(a, maybe, declined, c), true, "a;c;", ""},
		{"two primaries", sequence(a, c, b), true, "a;c;", Order},
		{"a lost write is read after the failover", sequence(a, maybe, read("a;"), read("a;b;"), c), true, "a;c;", Loss},
		{"a write is lost after the failover", sequence(a, read("a;"), read("a;"), b, c), true, "a;c;", Loss},
		{"a write is lost long before the failover", sequence(a), true, "", Loss},
		{"a loss in the middle", sequence(a, b, add("c", 6)), true, "a;c;", Integrity},
		{"a stale read beside a loss", sequence(a, b, read(""), c), true, "a;c;", Order},
		{"a read that skips a surviving write", sequence(a, b, read("b;"), c), true, "a;c;", Order},
		{"a lost write that was done twice", sequence(a, b, read("a;b;b;"), c), true, "a;c;", Integrity},
		{"a read of a word that was never written", sequence(a, b, read("a;b;x;"), c), true, "a;c;", Integrity},
	} {
		tt.history.exposures = []Exposure{{From: second(2), To: second(5), Survives: Replicated}}
		if !tt.failover {
			tt.history.durability = Replicated
		}
		found := tt.history.checkRegister("", tt.final)
		other := slices.ContainsFunc(found, func(v Violation) bool { return v.Rule != tt.want })
		if other || tt.want != "" && len(found) == 0 {
			t.Errorf("%s: found %v, want %q", tt.name, found, tt.want)
		}
	}
}

// A standby may still show a write that a power cut has lost. It may never show one that had to survive.
func TestLocalReadAfterAPowerCut(t *testing.T) {
	write := operation{action: appendWord, id: "a", outcome: unknown}
	for _, tt := range []struct {
		durability Durability
		reader     action
		node       string
		violates   bool
	}{
		{Replicated, readLocal, "standby", false},
		{Replicated, readLocal, "replica", true},
		{Replicated, readLocal, "synced before the read", true},
		{Replicated, readLocal, "synced during the read", false},
		{Replicated, readCurrent, "standby", true},
		{Durable, readLocal, "standby", true},
	} {
		h := sequence(write, operation{action: tt.reader, via: Endpoint{Node: tt.node}, text: "a;"})
		h.durability = tt.durability
		read := h.operations[1]
		holders := map[string]time.Time{"standby": {}, "synced before the read": read.call.Add(-1), "synced during the read": read.end}
		h.exposures = []Exposure{{To: h.operations[0].end, Survives: Durable, Holders: holders}}
		if found := h.checkRegister("", ""); tt.violates != (len(found) > 0) {
			t.Errorf("%+v: found %v", tt, found)
		}
	}
}

// In each history, a discarded branch may have served the second and third operations.
func TestRegisterAcrossAFork(t *testing.T) {
	add := func(id string, length int) operation { return operation{action: appendWord, id: id, length: length} }
	read := func(text string) operation { return operation{action: readCurrent, text: text} }
	a := add("a", 2)
	for _, tt := range []struct {
		name     string
		history  history
		reported bool // The recovery has warned of lost writes.
		final    string
		want     Rule
	}{
		{"a stale read", sequence(a, read("")), false, "a;", ""},
		{"a replacement that a stale text stopped", sequence(a, operation{action: compareAndSet, id: "x", text: "a;", declined: true}), false, "a;", ""},
		{"a reported loss", sequence(a, add("b", 2), read("b;")), true, "a;", ""},
		{"a silent loss", sequence(a, add("b", 2)), false, "a;", Loss},
		{"a write from before the fork is lost", sequence(a), true, "", Loss},
		{"a stale read after the recovery", sequence(a, read(""), read(""), read("")), true, "a;", Order},
	} {
		exposure := Exposure{From: second(2), To: second(5), Forked: true}
		if tt.reported {
			exposure.Survives = Durable + 1
		}
		tt.history.durability = Durable
		tt.history.exposures = []Exposure{exposure}
		found := tt.history.checkRegister("", tt.final)
		other := slices.ContainsFunc(found, func(v Violation) bool { return v.Rule != tt.want })
		if other || tt.want != "" && len(found) == 0 {
			t.Errorf("%s: found %v, want %q", tt.name, found, tt.want)
		}
	}
}

// A failover loses the write a, and the new primary serves the next two operations. Then its epoch is erased, and a comes back.
func TestRegisterAcrossAnErasedEpoch(t *testing.T) {
	a := operation{action: appendWord, id: "a", length: 2}
	b := operation{action: appendWord, id: "b", length: 2}
	stale := operation{action: readCurrent}
	for _, tt := range []struct {
		name       string
		history    history
		durability Durability
		erased     bool
		violates   bool
	}{
		{"in the erased epoch", sequence(a, stale, b), Async, true, false},
		{"after the erased epoch", sequence(a, stale, b, stale), Async, true, true},
		{"in an epoch that is not erased", sequence(a, stale, b), Async, false, true},
		{"at a durability that no failover loses", sequence(a, stale), Replicated, true, true},
	} {
		tt.history.durability = tt.durability
		tt.history.exposures = []Exposure{{From: second(2), To: second(5), Survives: Replicated, Erased: tt.erased}}
		if found := tt.history.checkRegister("", "a;"); tt.violates != (len(found) > 0) {
			t.Errorf("%s: found %v", tt.name, found)
		}
	}
}
