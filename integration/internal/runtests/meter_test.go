package main

import (
	"maps"
	"testing"
	"time"
)

func TestMeterCountsChildrenButNotBuilds(t *testing.T) {
	const goTest, test, build, server = 1, 2, 3, 4
	costs := map[string]time.Duration{}
	m := newMeter(goTest, []string{"a/store", "a/cached"}, costs)
	for _, step := range []struct {
		name string
		tree processTree
		want time.Duration
	}{
		{"the test builds the program", processTree{
			goTest: {{test, "store.test", 5}, {9, "link", 100}},
			test:   {{build, "go", 10}},
			build:  {{8, "link", 30}},
		}, 5},
		{"the build has ended, and a server runs", processTree{
			goTest: {{test, "store.test", 46}},
			test:   {{server, "atoll", 20}},
			server: {{7, "sh", 1}},
		}, 27},
		{"the server exits during the sample", processTree{goTest: {{test, "store.test", 46}}}, 27},
		{"the test has waited for the server", processTree{goTest: {{test, "store.test", 70}}}, 30},
		{"the test has ended", processTree{}, 30},
	} {
		m.sample(step.tree)
		if !maps.Equal(costs, map[string]time.Duration{"a/store": step.want}) {
			t.Errorf("%s: got %v, want %v", step.name, costs, step.want)
		}
	}
}
