package speed

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// TestIdleMinute counts how often each block of Atoll's code runs during a minute, in a server and its replica, with few and with many
// idle namespaces. It names every block whose count follows the number of namespaces. The counts are those of Go's coverage
// instrumentation, so a new walk over all namespaces is found wherever it is. Meanwhile one tenant is active, the metadata changes,
// and the metrics are scraped.
func TestIdleMinute(t *testing.T) {
	sizetest.LongOnly(t) // It compiles the whole program anew.
	cluster.TolerateStalls(t)
	// Even the smaller number is beyond the bounds on reports and on detailed statistics.
	const few, many = 2000, 16_000
	dir := t.TempDir()
	program := filepath.Join(dir, "counted")
	const module = "github.com/atolldb/atoll"
	runGo(t, "build", "-o", program, "-covermode=atomic", "-coverpkg="+module+"/...,"+module+"/integration/speed/testdata/counted", "./testdata/counted")
	small, large := startCounted(t, program, few), startCounted(t, program, many)
	small.takeCounts(t)
	large.takeCounts(t)

	// The first minutes have the work that the use of the namespaces has left, and any minute may have a compaction. A periodic
	// walk is in every minute.
	const minutesMax = 4
	minutesGrown := map[string]int{}
	var walks []string
	for minute := 1; minute <= minutesMax; minute++ {
		for second := range 60 {
			small.keepNeighbourActive(t, second)
			large.keepNeighbourActive(t, second)
			time.Sleep(time.Second) // not for ordering: this is the minute
		}
		withFew, withMany := small.takeCounts(t), large.takeCounts(t)
		walks = nil
		for _, block := range slices.Sorted(maps.Keys(withMany)) {
			// The factor allows for deeper searches. The constant allows for chance, and is half a walk over one kind of tenant.
			// A walk runs in both groups. A block that only one runs shows a difference in state, such as a flush.
			if withFew[block] > 0 && withMany[block] > 4*withFew[block]+many/len(idleTenants())/2+boundedRuns(block) {
				minutesGrown[block]++
			}
			if minutesGrown[block] == minute {
				walks = append(walks, fmt.Sprintf("%s ran %d and %d times", block, withFew[block], withMany[block]))
			}
		}
		t.Logf("%d blocks ran with %d namespaces, and %d with %d", sumOfCounts(withFew), few, sumOfCounts(withMany), many)
		if len(walks) == 0 {
			return
		}
	}
	t.Errorf("work grows from %d to %d idle namespaces:\n%s", few, many, strings.Join(walks, "\n"))
}

// boundedRuns returns how often a block may run in a minute because of a bounded state in which the two groups can differ.
//
// The usage recorder tracks 1,000 namespaces at each resolution, and drops those of the other resolutions again at each step.
// How far these sets differ depends on the time of day at which the namespaces were used. A walk would also show in its caller.
func boundedRuns(block string) int {
	if !strings.Contains(block, "/metadata/internal/usage/pastusage/recorder.go:") {
		return 0
	}
	// A minute has two of pastusage.Step, and tracked is pastusage.TrackedMax.
	const steps, resolutions, tracked = 2, 3, 1000
	return steps * resolutions * (resolutions - 1) * tracked
}

func sumOfCounts(counts map[string]int) (sum int) {
	for _, n := range counts {
		sum += n
	}
	return sum
}

func runGo(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput(); err != nil {
		t.Fatalf("go %s: %v\n%s", args[0], err, out)
	}
}

// countedGroup is a server and a replica that run the program in testdata/counted.
type countedGroup struct {
	dir       string
	nodes     []*cluster.Process
	metrics   []string // The nodes' addresses.
	neighbour *cluster.RawClient
	changes   int
}

func startCounted(t *testing.T, program string, namespaces int) *countedGroup {
	g := &countedGroup{dir: t.TempDir(), metrics: porttest.Addrs(t, 2)}
	server := cluster.NewProcess(t, "server", "--metrics-addr", g.metrics[0])
	replica := cluster.NewProcess(t, "data", "--metrics-addr", g.metrics[1], "--join", server.ClusterAddr)
	replica.HTTPAddr, replica.TokenDir = server.HTTPAddr, server.TokenDir
	g.nodes = []*cluster.Process{server, replica}
	for _, p := range g.nodes {
		p.Program = program
		// The comparison of replicas reads rows at a fixed rate, but with other code if they were flushed. This is one row a second.
		p.Args = append(p.Args, "--compare-rate", "128")
		p.Launch = func(cmd *exec.Cmd) error {
			cmd.Env = append(cmd.Environ(), "COUNTS_DIR="+g.dir, "GOCOVERDIR="+g.dir)
			return cmd.Start()
		}
		p.Start()
		p.WaitReady()
	}
	g.neighbour = connectNeighbour(t, server)
	createIdleTenants(t, server, idleTenants(), namespaces)
	return g
}

func (g *countedGroup) keepNeighbourActive(t *testing.T, second int) {
	mustDo(t, g.neighbour, "SET k v PX 100")
	if second != 30 {
		return
	}
	g.changes++
	_, err := g.nodes[0].Admin().CreateNamespace(t.Context(), adminapi.CreateNamespace{Name: fmt.Sprint("new-", g.changes)})
	cluster.Must(t, err)
	for _, addr := range g.metrics {
		response, err := http.Get("http://" + addr + "/metrics")
		cluster.Must(t, err)
		_, err = io.Copy(io.Discard, response.Body)
		cluster.Must(t, err)
		cluster.Must(t, response.Body.Close())
	}
}

// takeCounts returns how often each block has run since the last call, by the kind of node and the block's position.
func (g *countedGroup) takeCounts(t *testing.T) map[string]int {
	counts := map[string]int{}
	for _, p := range g.nodes {
		dir := filepath.Join(g.dir, strconv.Itoa(p.PID()))
		p.Signal(syscall.SIGUSR1)
		cluster.WaitFor(t, func() bool {
			_, err := os.Stat(dir)
			return err == nil
		})
		profile := filepath.Join(dir, "profile")
		runGo(t, "tool", "covdata", "textfmt", "-i", dir, "-o", profile)
		for line := range strings.Lines(cluster.ReadText(profile)) {
			if fields := strings.Fields(line); len(fields) == 3 { // The block, its number of statements, and its count.
				count, err := strconv.Atoi(fields[2])
				cluster.Must(t, err)
				counts[p.Kind+": "+fields[0]] = count
			}
		}
		cluster.Must(t, os.RemoveAll(dir))
	}
	if sumOfCounts(counts) == 0 {
		t.Fatal("the program has counted nothing")
	}
	return counts
}
