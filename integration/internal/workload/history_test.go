package workload

import "testing"

func TestMayLose(t *testing.T) {
	for _, tt := range []struct {
		name                 string
		durability, survives Durability
		write                operation
		want                 bool
	}{
		{"async in a power cut", Async, Local, operation{call: second(3), end: second(4)}, true},
		{"local in a power cut", Local, Local, operation{call: second(3), end: second(4)}, false},
		{"before the fault", Async, Local, operation{call: second(0), end: second(1)}, false},
		{"after the fault", Async, Local, operation{call: second(6), end: second(7)}, false},
		{"around the fault", Async, Local, operation{call: second(1), end: second(6)}, true},
		{"a survivor has it", Async, Local, operation{id: "kept", call: second(3), end: second(4)}, false},
		{"WAIT in a failover", Async, Replicated, operation{call: second(3), end: second(4), copied: true}, false},
		{"WAIT in a power cut of all nodes", Async, Durable, operation{call: second(3), end: second(4), copied: true}, true},
	} {
		exposure := Exposure{From: second(2), To: second(5), Survives: tt.survives, Kept: map[string]bool{"kept": true}}
		h := history{durability: tt.durability, exposures: []Exposure{exposure}}
		if got := h.mayLose(tt.write); got != tt.want {
			t.Errorf("%s: may be lost: %t, want %t", tt.name, got, tt.want)
		}
	}
}
