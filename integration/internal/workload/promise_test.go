package workload

import (
	"maps"
	"testing"
)

func TestWriteIDs(t *testing.T) {
	data := "<<" + writeID("async", 1) + "7<x><local.>" + writeID("local", 12) + "<async.3"
	got := maps.Collect(WriteIDs([]byte(data)))
	if want := map[string]int{"<async.1>": 11, "<local.12>": 33}; !maps.Equal(got, want) {
		t.Errorf("%q has %v, want %v", data, got, want)
	}
}
