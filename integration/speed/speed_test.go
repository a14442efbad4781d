package speed

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/programtest"
)

// These flags measure Atoll against redis-server on the same machine in the same run. That takes about an hour, and
// needs an idle machine:
//
//	go test ./integration/speed -run TestSpeed -speed -v -timeout 2h
//
// Nothing is asserted: the targets are printed next to the results. Smaller counts are enough to check that it works.
var (
	speed            = flag.Bool("speed", false, "measure speed against redis-server")
	speedRounds      = flag.Int("speed.rounds", 5, "rounds, of which medians are taken")
	speedRun         = flag.Duration("speed.run", 3*time.Second, "how long one run of commands takes")
	speedBenchKeys   = flag.Int("speed.bench-keys", 1_000_000, "keys that the commands are spread over")
	speedKeys        = flag.Int("speed.keys", 500_000, "keys of the full sync, over 17 namespaces, and of the import")
	speedRedisLoad   = flag.String("speed.redis-load", "disabled", "redis-server's repl-diskless-load in the full sync")
	speedRestartKeys = flag.Int("speed.restart-keys", 5_000_000, "keys of the restarts, of the failover, and of the full sync that cp is compared with")
	speedNamespaces  = flag.Int("speed.namespaces", 100_000, "namespaces to create")
	speedRedis       = flag.String("speed.redis", "redis-server", "the program to compare with, such as valkey-server")
	speedValkey      = flag.String("speed.valkey", "valkey-server", "the Valkey of TestFigures")
	speedBeside      = flag.String("speed.beside", "", "another build of the program, to be measured in the same run as this one")
)

// needSpeed skips a test unless speed is to be measured.
func needSpeed(t *testing.T) {
	if !*speed {
		t.Skip("needs -speed: it measures for minutes, and wants the machine for itself")
	}
	if programtest.Race() {
		t.Skip("the race detector is on: it would be measured")
	}
}

func TestSpeed(t *testing.T) {
	needSpeed(t)
	cluster.NeedProgram(t, "redis-server")
	t.Run("commands", func(t *testing.T) { testSpeedCommands(t, speedTargets()) })
	t.Run("types", func(t *testing.T) { testSpeedCommands(t, speedTypeTargets()) })
	t.Run("bullmq", testSpeedBullMQ)
	t.Run("parts", testSpeedParts)
	t.Run("tails", testSpeedTails)
	t.Run("cores", testSpeedCores)
	t.Run("disk", testSpeedDisk)
	t.Run("sustained", testSpeedSustained)
	t.Run("collections", testSpeedCollections)
	t.Run("bloom", testSpeedBloom)
	t.Run("queries", testSpeedQueries)
	t.Run("live data", testSpeedLiveData)
	t.Run("large index", testSpeedLargeIndex)
	t.Run("timeseries", testSpeedTimeSeries)
	t.Run("edits", testSpeedEdits)
	t.Run("whole", testSpeedWhole)
	t.Run("large", testSpeedLarge)
	t.Run("rules", testSpeedRules)
	t.Run("growth", testSpeedGrowth)
	t.Run("restart", testSpeedRestart)
	t.Run("copy", testSpeedCopy)
	t.Run("paced", testSpeedRateLimited)
	t.Run("full sync", testSpeedSync)
	t.Run("namespaces", testSpeedNamespaces)
	t.Run("dormant", testSpeedIdleTenants)
	t.Run("console", testSpeedConsole)
	t.Run("browse", testSpeedBrowse)
	t.Run("shares", testSpeedShares)
	t.Run("pools", testSpeedPools)
	t.Run("budget", testSpeedBudget)
	t.Run("heavy", testSpeedHeavy)
	t.Run("unindexed", testSpeedUnindexed)
	t.Run("neighbours", testSpeedBesideQueries)
	t.Run("limit", testSpeedExecutionLimit)
	t.Run("accounting", testSpeedAccounting)
	t.Run("group", testSpeedGroup)
	t.Run("handoff", testSpeedHandoff)
	t.Run("routing", testSpeedRouting)
	t.Run("shards", testSpeedShards)
	t.Run("moves", testSpeedMoves)
	t.Run("splits", testSpeedSplits)
	t.Run("scaling", testSpeedScaling)
	t.Run("builds", testSpeedBuilds)
	t.Run("sizing", testSpeedSizing)
	t.Run("import", testSpeedImport)
	t.Run("export", testSpeedExport)
	t.Run("feed", testSpeedBesideFeedReaders)
}

// table returns a writer for rows of tab-separated cells. The aligned table is printed when the test ends.
func table(t *testing.T, head string) io.Writer {
	w := tabwriter.NewWriter(t.Output(), 0, 0, 2, ' ', 0)
	t.Cleanup(func() { _ = w.Flush() })
	fmt.Fprintln(w, head)
	return w
}

// median returns the median of values, which it sorts.
func median(values []float64) float64 {
	slices.Sort(values)
	n := len(values)
	return (values[(n-1)/2] + values[n/2]) / 2
}

// spread formats the median, minimum and maximum of values.
func spread(values []float64) string {
	m := median(values)
	return fmt.Sprintf("%.2f (%.2f-%.2f)", m, values[0], values[len(values)-1])
}

// speedTarget is the minimum throughput of an `atoll bench` workload relative to redis-server, without pipelining and with -P 16. 0 means
// no target.
type speedTarget struct {
	workload         string
	plain, pipelined float64
}

func speedTargets() []speedTarget {
	return []speedTarget{
		{"set", 0.9, 0.75}, {"get", 0.9, 1}, {"incr", 0.9, 0.75}, {"hset", 0.9, 0.6}, {"zadd", 0.9, 0.6}, {"lpush", 0.9, 0.6}, {"sadd", 0.9, 0.6},
		{"xadd", 0.9, 0.75}, {"mset", 0.8, 0.6}, {"lrange-100", 0.8, 0.8},
	}
}

// speedTypeTargets returns the targets for the other types and for redis-benchmark's default workloads. Each pop workload comes after the
// workload that fills its key.
func speedTypeTargets() []speedTarget {
	return []speedTarget{
		{"ping", 0.65, 0}, {"get-hot", 0.85, 0.85}, {"hset-one", 0.65, 0.3}, {"lpush", 0.65, 0.3}, {"rpush", 0.65, 0.3}, {"lrange-600", 0.65, 0.6},
		{"lpop", 0.65, 0.3}, {"rpop", 0.65, 0.3}, {"sadd", 0.65, 0.3}, {"spop", 0.65, 0.3}, {"zadd-one", 0.65, 0.3}, {"zpopmin", 0.65, 0.3},
	}
}

// benchResult is one server's part of a benchLine.
type benchResult struct {
	Rate     float64 `json:"commands_per_second"`
	P50      float64 `json:"p50_us"`
	P99      float64 `json:"p99_us"`
	CPU      float64 `json:"cpu_us"` // 0 if unknown, as for a server in a container.
	Commands int64   `json:"commands"`
}

// benchLine is a line of `atoll bench --output json`.
type benchLine struct {
	Workload string
	Pipeline int
	A, B     benchResult
	Ratio    struct{ Median, Least, Most float64 }
	P99Ratio struct{ Median float64 } `json:"p99_ratio"`
}

// bench runs `atoll bench` and parses its results. Its progress on stderr is ignored.
func bench(p *cluster.Process, args ...string) (lines []benchLine) {
	p.T.Helper()
	out, stderr, err := p.CLI(append([]string{"bench", "--output", "json"}, args...)...)
	if err != nil {
		p.T.Fatalf("atoll bench: %v\n%s", err, stderr)
	}
	if err := json.Unmarshal([]byte(out), &lines); err != nil {
		p.T.Fatalf("%v: %s", err, out)
	}
	return lines
}

// testSpeedCommands compares Atoll with redis-server in short, alternating rounds of `atoll bench`. TestFigures has sustained rates.
//
// Fifty connections send each workload one command at a time, and then 16 at a time. redis-server persists nothing. All values are the
// same 100 bytes, so Atoll's files compress well, and the default number of keys fits into its caches. One server takes all workloads in
// turn, so HSET and MSET meet a row cache that is full of the other workloads' rows. LRANGE reads one range that nobody changes, which the
// row cache has.
func testSpeedCommands(t *testing.T, targets []speedTarget) {
	p := cluster.StartServer(t)
	redisAddr, _ := cluster.StartRedis(t, *speedRedis)
	var workloads []string
	for _, target := range targets {
		workloads = append(workloads, target.workload)
	}
	lines := bench(p, "--a", p.RESPAddr, "--b", redisAddr, "--keys", strconv.Itoa(*speedBenchKeys), "--workloads", strings.Join(workloads, ","),
		"--rounds", strconv.Itoa(*speedRounds), "--duration", speedRun.String())
	w := table(t, "command\tpipeline\tatoll/s\tredis/s\tratio (least-most)\ttarget\tatoll p99 us\tredis p99 us\tratio")
	if len(lines) != 2*len(targets) {
		t.Fatalf("%d lines, want %d", len(lines), 2*len(targets))
	}
	for i, l := range lines {
		target := targets[i%len(targets)]
		if l.Workload != target.workload || l.A.Rate <= 0 || l.B.Rate <= 0 {
			t.Fatalf("an unknown line: %+v", l)
		}
		least := target.plain
		if l.Pipeline > 1 {
			least = target.pipelined
		}
		fmt.Fprintf(w, "%s\t-P %d\t%.0f\t%.0f\t%.2f (%.2f-%.2f)\tat least %.2f\t%.0f\t%.0f\t%.2f\n", l.Workload, l.Pipeline,
			l.A.Rate, l.B.Rate, l.Ratio.Median, l.Ratio.Least, l.Ratio.Most, least, l.A.P99, l.B.P99, l.P99Ratio.Median)
	}
}
