package speed

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// testSpeedHandoff compares connections through a node of another group with connections to the owner. Both nodes share
// this machine's processors, which counts against the handoff.
func testSpeedHandoff(t *testing.T) {
	groups := cluster.StartGroups(t, 1, 1)
	entry, owner, token := groups[0].Nodes[0], groups[1].Nodes[0], groups[1].CreateNamespace("acme")
	w := table(t, "commands/s\thanded off\tdirect\tratio\ttarget")
	for _, workload := range []string{"get", "set"} {
		for _, l := range bench(entry, "--a", entry.RESPAddr, "--a-token", token, "--b", owner.RESPAddr, "--b-token", token, "--workloads", workload,
			"--pipelines", "1,16", "--keys", strconv.Itoa(*speedBenchKeys), "--rounds", strconv.Itoa(*speedRounds), "--duration", speedRun.String()) {
			target := 0.8
			if l.Pipeline == 1 {
				target = 0.6
			}
			fmt.Fprintf(w, "%s -P %d\t%.0f\t%.0f\t%.2f (%.2f-%.2f)\tat least %.2f\n", workload, l.Pipeline, l.A.Rate, l.B.Rate, l.Ratio.Median, l.Ratio.Least, l.Ratio.Most, target)
		}
	}
}
