package speed

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// TestSpeedEviction compares a full cache with a namespace without limits, on the same server. In the SET rows, nearly
// every write adds a key and evicts another. In the GET rows, both namespaces hold all keys.
func TestSpeedEviction(t *testing.T) {
	if !*speed {
		t.Skip("needs -speed: it measures for minutes, and wants the machine for itself")
	}
	keys := *speedBenchKeys
	w := table(t, "command\tpolicy\tlimit on keys\tpipeline\tcache/s\tunlimited/s\tratio (least-most)\ttarget\tcache CPU us\tunlimited CPU us")
	for _, tt := range []struct {
		workload, policy string
		limit            int
		target           float64
	}{
		{"set", "allkeys-lru", keys / 10, 0.7}, {"set", "allkeys-lfu", keys / 10, 0.7}, {"set", "allkeys-lru", keys / 100, 0.7},
		{"get", "allkeys-lru", keys, 0.95}, {"get", "allkeys-lfu", keys, 0.95},
	} {
		const cacheSecret, plainSecret = "secret-of-the-cache", "secret-of-the-plain-namespace"
		p := cluster.StartServer(t)
		p.MustCLI("ns", "create", "cache", "--eviction", tt.policy, "--limit", "keys="+strconv.Itoa(tt.limit), "--secret", cacheSecret)
		p.MustCLI("ns", "create", "plain", "--secret", plainSecret)
		for _, l := range bench(p, "--a", p.RESPAddr, "--a-token", cacheSecret, "--b", p.RESPAddr, "--b-token", plainSecret, "--keys", strconv.Itoa(keys),
			"--workloads", tt.workload, "--rounds", strconv.Itoa(*speedRounds), "--duration", speedRun.String()) {
			fmt.Fprintf(w, "%s\t%s\t%d\t-P %d\t%.0f\t%.0f\t%.2f (%.2f-%.2f)\tat least %.2f\t%.2f\t%.2f\n", l.Workload, tt.policy, tt.limit, l.Pipeline,
				l.A.Rate, l.B.Rate, l.Ratio.Median, l.Ratio.Least, l.Ratio.Most, tt.target, l.A.CPU, l.B.CPU)
		}
		p.Stop()
	}
}
