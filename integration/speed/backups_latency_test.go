package speed

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

var backupPairs = flag.Int("backups.pairs", 0, "pairs of runs in which TestBackupLatency compares clients' p99 with and without a backup")

// p99 runs clients until the context ends, and returns the 99th percentile of their latencies.
func p99(ctx context.Context, t *testing.T, c *redis.Client, keys int) time.Duration {
	const clients = 8
	var all sync.WaitGroup
	times := make([][]time.Duration, clients)
	for i := range clients {
		all.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				key, began := fmt.Sprint("k", rand.IntN(keys)), time.Now()
				var err error
				if n%2 == 0 {
					err = c.Get(context.Background(), key).Err()
				} else {
					err = c.Set(context.Background(), key, strings.Repeat("x", 100), 0).Err()
				}
				if err != nil {
					t.Error(err)
					return
				}
				times[i] = append(times[i], time.Since(began))
			}
		})
	}
	all.Wait()
	joined := slices.Concat(times...)
	slices.Sort(joined)
	return joined[len(joined)*99/100]
}

// TestBackupLatency measures how a full backup affects clients' latency. Each backup goes to a new destination, so that
// all data is sent.
func TestBackupLatency(t *testing.T) {
	if *backupPairs == 0 {
		t.Skip("it measures: give -backups.pairs 9 on an idle machine")
	}
	p := cluster.StartServer(t)
	c := p.Redis(p.CreateNamespace("acme"))
	const keys, size = 100_000, 4 << 10
	value := make([]byte, size)
	for from := 0; from < keys; from += 1000 {
		pipe := c.Pipeline()
		for i := range 1000 {
			for j := range value {
				value[j] = byte(rand.Uint32())
			}
			pipe.Set(t.Context(), fmt.Sprint("k", from+i), string(value), 0)
		}
		if _, err := pipe.Exec(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	var ratios []float64
	for i := range *backupPairs {
		ctx, stop := context.WithTimeout(t.Context(), 5*time.Second)
		without := p99(ctx, t, c, keys)
		stop()
		p.MustCLI("backup", "schedule", "--to", t.TempDir(), "--every", "24h")
		ctx, stop = context.WithCancel(t.Context())
		var took time.Duration
		go func() {
			defer stop()
			began := time.Now()
			p.MustCLI("backup", "run")
			took = time.Since(began)
		}()
		with := p99(ctx, t, c, keys)
		ratios = append(ratios, float64(with)/float64(without))
		t.Logf("pair %d: p99 %v without, %v with a backup of %v: %.2f times", i+1, without, with, took, ratios[i])
	}
	slices.Sort(ratios)
	t.Logf("median %.2f", ratios[len(ratios)/2])
	if ratios[len(ratios)/2] > 1.5 {
		t.Error("a backup costs clients more than half of their p99")
	}
}
