package speed

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

var (
	speedSustained     = flag.Duration("speed.sustained", 20*time.Minute, "how long Atoll is overwritten in the subtest sustained")
	speedSustainedPeer = flag.Duration("speed.sustained-peer", 20*time.Minute, "the same for redis-server")
)

const (
	sustainedValueBytes = 1000
	sustainedParts      = 10
)

// testSpeedSustained overwrites incompressible values from 50 connections, while another tenant writes a small key every 5 ms.
// No limits are configured. redis-server has an append-only file.
func testSpeedSustained(t *testing.T) {
	w := table(t, "server\twrites/s\tslowest tenth\tneighbour's longest wait\tmost sstables per live byte")
	p := cluster.StartServer(t, "--memory", "2GiB")
	quiet := p.Redis(p.CreateNamespace("quiet"))
	var mostTableBytes int64
	stop := repeatEvery(time.Second, func() { mostTableBytes = max(mostTableBytes, tableBytes(p.Dir)) })
	result := overwrite(p, p.RESPAddr, quiet, *speedSustained)
	stop()
	p.Stop()
	fmt.Fprintf(w, "atoll\t%s\t%.2f\n", result, float64(mostTableBytes)/float64(*speedBenchKeys*sustainedValueBytes))

	addr, _ := cluster.StartRedis(t, *speedRedis, "--appendonly", "yes")
	quiet = redis.NewClient(&redis.Options{Addr: addr})
	defer quiet.Close()
	fmt.Fprintf(w, "%s\t%s\t\n", *speedRedis, overwrite(p, addr, quiet, *speedSustainedPeer))
}

// overwrite runs the load against one server, and returns its cells of the table.
func overwrite(p *cluster.Process, addr string, quiet *redis.Client, duration time.Duration) string {
	var longest time.Duration
	stop := repeatEvery(5*time.Millisecond, func() {
		began := time.Now()
		if err := quiet.Set(context.Background(), "quiet", "value", 0).Err(); err != nil {
			p.T.Error(err)
		}
		longest = max(longest, time.Since(began))
	})
	defer stop()
	var rates []float64
	var mean float64
	for part := range sustainedParts {
		line := bench(p, "--a", addr, "--workloads", "set", "--pipelines", "1", "--distinct", "--size", strconv.Itoa(sustainedValueBytes),
			"--keys", strconv.Itoa(*speedBenchKeys), "--fill="+strconv.FormatBool(part == 0), "--warm=false", "--rounds", "1",
			"--duration", (duration / sustainedParts).String())[0]
		p.T.Logf("%s: %.0f writes/s, %.1f µs of processor time each", addr, line.A.Rate, line.A.CPU)
		rates = append(rates, line.A.Rate)
		mean += line.A.Rate / sustainedParts
	}
	stop()
	return fmt.Sprintf("%.0f\t%.0f\t%v", mean, slices.Min(rates), longest.Round(time.Millisecond))
}

// repeatEvery calls f with pauses in between, until stop is called.
func repeatEvery(pause time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			f()
			time.Sleep(pause)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// tableBytes returns the size of a server's sstables, including those that a compaction is writing.
func tableBytes(dir string) (sum int64) {
	paths, _ := filepath.Glob(filepath.Join(dir, "data", "generations", "*", "pebble", "*.sst"))
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil {
			sum += info.Size()
		}
	}
	return sum
}
