package speed

import (
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestBench lets `atoll bench` compare two namespaces of one server.
func TestBench(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	p := cluster.StartServer(t)
	token := p.CreateNamespace("bench")
	args := []string{"--a", p.RESPAddr, "--b", p.RESPAddr, "--b-token", token, "--keys", "200", "--size", "20", "--connections", "5",
		"--rounds", "2", "--requests", "400", "--pipelines", "1,8"}
	lines := bench(p, args...)
	if len(lines) != 18 {
		t.Errorf("%d lines, want 9 workloads at 2 pipelines", len(lines))
	}
	for _, l := range lines {
		if l.A.Rate <= 0 || l.B.Rate <= 0 || l.Ratio.Median <= 0 || l.P99Ratio.Median <= 0 {
			t.Errorf("an empty line: %+v", l)
		}
	}
	for _, token := range []string{"", token} { // Each side has written to its own namespace.
		n, err := p.Do(t.Context(), token, "DBSIZE")
		if err != nil || n.(int64) < 200+200 {
			t.Errorf("%v keys: %v", n, err)
		}
	}
}

// The workloads of several commands get no error replies, also in pipelines and with several tenants.
func TestWorkloadsRun(t *testing.T) {
	sizetest.MediumOrLong(t)
	needLoadGenerator(t)
	p := cluster.StartServer(t)
	bench(p, "--a", p.RESPAddr, "--keys", "10", "--namespaces", "2", "--connections", "4", "--pipelines", "1,3", "--requests", "100", "--rounds", "1",
		"--workloads", "session,delayed-jobs,feed,sliding-window,job-scripts,task-results,watch,connect,sidekiq,celery")
}
