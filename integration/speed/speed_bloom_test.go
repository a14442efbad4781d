package speed

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// testSpeedBloom compares the server's processor time for BF.ADD of new items with that for SET. Every run adds as many
// items as there are keys in the SET workload, to a new server.
func testSpeedBloom(t *testing.T) {
	items := *speedBenchKeys
	cost := func(workload string, keys, pipeline int, reserve bool) float64 {
		p := cluster.StartServer(t)
		defer p.Kill()
		if reserve {
			conn, err := cluster.DialRaw(p.RESPAddr)
			cluster.Must(t, err)
			expectReply(t, conn, "BF.RESERVE", "bloom:000000000000", "0.01", strconv.Itoa(items))
			conn.Close()
		}
		return bench(p, "--a", p.RESPAddr, "--workloads", workload, "--keys", strconv.Itoa(keys), "--pipelines", strconv.Itoa(pipeline),
			"--requests", strconv.Itoa(items), "--rounds", "1", "--warm=false", "--fill=false")[0].A.CPU
	}
	cases := []struct {
		name    string
		filters int
		reserve bool
	}{
		{"default filters of 50 items each", max(1, items/50), false},
		{"default filters of 1,000 items each", max(1, items/1000), false},
		{"one reserved filter", 1, true},
		{"one default filter that scales", 1, false},
	}
	w := table(t, "BF.ADD to\tpipeline\tSET, us\tBF.ADD, us\tratio (least-most)\ttarget")
	for _, pipeline := range []int{1, 16} {
		var sets []float64
		adds, ratios := make([][]float64, len(cases)), make([][]float64, len(cases))
		for range *speedRounds {
			set := cost("set", items, pipeline, false)
			sets = append(sets, set)
			for i, c := range cases {
				add := cost("bf-add", c.filters, pipeline, c.reserve)
				adds[i], ratios[i] = append(adds[i], add), append(ratios[i], add/set)
			}
		}
		for i, c := range cases {
			fmt.Fprintf(w, "%s\t-P %d\t%.2f\t%.2f\t%s\tat most 2\n", c.name, pipeline, median(sets), median(adds[i]), spread(ratios[i]))
		}
	}
}
