package speed

import (
	"flag"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

var speedProgram = flag.String("speed.program", "", "a build of the program to measure instead of this one, where a subtest can")

const workloadsHead = "workload\tatoll/s\tpeer/s\tratio (least-most)\tfloor\tatoll p99 us\tpeer p99 us\tatoll cpu us\tpeer cpu us"

// testSpeedWorkloads compares Atoll with redis-server in sequences of round trips, by the method of testSpeedApplications.
//
//	go test ./integration/speed -run 'TestSpeed$/^workloads$' -speed -speed.run 1s -v
func testSpeedWorkloads(t *testing.T) {
	w := table(t, workloadsHead)
	var ratios []float64
	for _, name := range []string{"session", "delayed-jobs", "feed", "sliding-window", "job-scripts", "task-results", "watch", "connect"} {
		t.Run(name, func(t *testing.T) {
			line := application{name: name, workload: name, floor: 0.8, namespaces: 1}
			ratios = append(ratios, line.compare(t, w, "workloads"))
		})
	}
	if len(ratios) > 0 {
		mean := geometricMean(ratios)
		fmt.Fprintf(w, "geometric mean of %d\t\t\t%.2f\t%s\t\t\t\t\n", len(ratios), mean, formatFloor(mean, 0.95))
	}
	for _, name := range []string{"sidekiq", "celery"} {
		t.Run(name, func(t *testing.T) { application{name: name, workload: name, namespaces: 1}.compare(t, w, "workloads") })
	}
}

// The workloads of several commands get no error replies, also in pipelines and with several tenants.
func TestWorkloadsRun(t *testing.T) {
	needLoadGenerator(t)
	p := cluster.StartServer(t)
	bench(p, "--a", p.RESPAddr, "--keys", "10", "--namespaces", "2", "--connections", "4", "--pipelines", "1,3", "--requests", "100", "--rounds", "1",
		"--workloads", "session,delayed-jobs,feed,sliding-window,job-scripts,task-results,watch,connect,sidekiq,celery")
}

// testSpeedGroupWorkloads compares a group of three nodes with a redis-server that has two replicas, all with append-only files.
// Redis never waits for its replicas, and its clients always connect to the primary. The lines for the balancer are at replicated.
// The processor time is only that of the process which answers INFO.
//
//	go test ./integration/speed -run 'TestSpeed$/^group-workloads$' -speed -speed.run 1s -v
func testSpeedGroupWorkloads(t *testing.T) {
	w := table(t, workloadsHead)
	for _, setup := range []application{
		{name: "async", floor: 0.85, async: true},
		{name: "replicated", floor: 0.7},
		{name: "balancer", floor: 0.5, balancer: true},
	} {
		for _, workload := range []string{"set-get", "list-queue", "job-scripts"} {
			line := setup
			line.name += "-" + workload
			line.workload = workload
			line.namespaces = 1
			line.group = true
			line.appendOnly = true
			t.Run(line.name, func(t *testing.T) { line.compare(t, w, "group-workloads") })
		}
	}
}

// compare measures the line on new servers, and prints a row below workloadsHead.
func (a application) compare(t *testing.T, w io.Writer, subtest string) (ratio float64) {
	peer, _ := a.startPeer(t, certificate{})
	_, atoll := a.startAtoll(t, *speedProgram, certificate{})
	args := slices.Concat(a.load(), atoll.flags("--a"), peer.flags("--b"))
	args = append(args, "--rounds", strconv.Itoa(*speedRounds), "--duration", speedRun.String())
	client := cluster.NewProcess(t, "server") // Never started: it only runs this build's command line.
	var line benchLine
	if *speedBeside != "" {
		line = bench(client, args...)[0]
	} else {
		const password = "the-password-of-redis"
		removePassword := requirePassword(t, peer.addr, password)
		line = bench(client, append(args, "--b-token", password)...)[0]
		removePassword()
		saveResults(t, subtest+"/"+a.name, peer.addr, []benchLine{line})
	}
	fmt.Fprintf(w, "%s\t%.0f\t%.0f\t%.2f (%.2f-%.2f)\t%s\t%.0f\t%.0f\t%.1f\t%.1f\n", a.name, line.A.Rate, line.B.Rate,
		line.Ratio.Median, line.Ratio.Least, line.Ratio.Most, formatFloor(line.Ratio.Median, a.floor), line.A.P99, line.B.P99, line.A.CPU, line.B.CPU)
	return line.Ratio.Median
}

// requirePassword makes redis-server ask new connections for a password, as Atoll asks for a token.
func requirePassword(t *testing.T, addr, password string) (remove func()) {
	c, err := cluster.DialRaw(addr)
	cluster.Must(t, err)
	t.Cleanup(c.Close)
	set := func(password string) {
		reply, err := c.Do("CONFIG", "SET", "requirepass", password)
		if err != nil || reply[0] != "OK" {
			t.Fatalf("CONFIG SET: %q, %v", reply, err)
		}
	}
	set(password)
	return func() { set("") }
}

func formatFloor(ratio, floor float64) string {
	switch {
	case floor == 0 || *speedBeside != "":
		return "-"
	case ratio < floor:
		return fmt.Sprintf("%.2f missed", floor)
	}
	return fmt.Sprintf("%.2f", floor)
}

func geometricMean(values []float64) float64 {
	var sum float64
	for _, value := range values {
		sum += math.Log(value)
	}
	return math.Exp(sum / float64(len(values)))
}
