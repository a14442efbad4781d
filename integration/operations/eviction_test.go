package operations

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

var (
	evictionTurnovers = flag.Int("eviction.turnovers", 24, "how many times TestFullCache writes the cache's limit")
	evictionKills     = flag.Int("eviction.kills", 0, "kills in TestKillDuringEviction; 0 chooses by the tier")
)

const cacheWriters = 50

// smallFiles makes a node flush, compact and trim its log within the few megabytes that a test writes. Scheduled saves
// are off, because they retain the log until it takes a tenth of the disk.
var smallFiles = []string{"--write-buffer", "1MiB", "--log-segment", "1MiB", "--log-retain", "2MiB", "--auto-saves-every", "0s"}

// TestFullCache has 50 writers replace the content of a full cache many times. The cache must accept every write and stay
// within 5% of its limit, its disk use must level off, and a neighbour with the same key names must keep them all.
func TestFullCache(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	const limitBytes, valueBytes, neighbourKeys = 8 << 20, 2 << 10, 1000
	metrics := porttest.Addrs(t, 1)[0]
	server := cluster.StartServer(t, append([]string{"--metrics-addr", metrics}, smallFiles...)...)
	token := cluster.CreateCache(t, server, adminapi.CreateNamespace{Name: "cache", Eviction: "allkeys-lru"}, "bytes", limitBytes)
	writer, watcher := server.Redis(token, func(o *redis.Options) { o.PoolSize = cacheWriters }), server.Redis(token)
	neighbour := server.Redis(cluster.CreateCache(t, server, adminapi.CreateNamespace{Name: "neighbour", Eviction: "allkeys-lru"}, "keys", 2*neighbourKeys))
	for i := range neighbourKeys {
		cluster.Must(t, neighbour.Set(t.Context(), fmt.Sprint("key:", i), i, 0).Err())
	}

	var next atomic.Int64
	var used, disk []int64
	for turnover := range *evictionTurnovers {
		var wg sync.WaitGroup
		var running atomic.Int64
		running.Store(cacheWriters)
		for w := range cacheWriters {
			wg.Go(func() {
				defer running.Add(-1)
				random, value := rand.NewChaCha8([32]byte{byte(w), byte(turnover), byte(turnover >> 8)}), make([]byte, valueBytes)
				for range limitBytes / valueBytes / cacheWriters {
					_, _ = random.Read(value) // Random values, since compression would hide the growth of the files.
					if err := writer.Set(t.Context(), fmt.Sprint("key:", next.Add(1)), value, 0).Err(); err != nil {
						t.Errorf("a write to the full cache: %v", err)
						return
					}
				}
			})
		}
		for ; turnover >= 2 && running.Load() > 0; time.Sleep(cluster.PollEvery) {
			used = append(used, cluster.InfoField(t, watcher, "namespace_bytes"))
		}
		wg.Wait()
		if t.Failed() {
			return
		}
		awaitCompactions(server, metrics)
		disk = append(disk, treeBytes(t, server.Dir)>>20)
	}

	least, most := float64(slices.Min(used))/limitBytes, float64(slices.Max(used))/limitBytes
	t.Logf("%d writes; %d samples of the cache's size are from %.3f to %.3f of the limit; MiB on disk after each turnover: %v", next.Load(), len(used), least, most, disk)
	if least < 0.95 || most > 1.05 {
		t.Error("the cache is not within 5% of its limit")
	}
	// Compactions make the size swing, so the peaks are compared. Files that only grew would double.
	if early, late := slices.Max(disk[:len(disk)/2]), slices.Max(disk[len(disk)/2:]); late > early*3/2 {
		t.Errorf("disk use grows from %d to %d MiB", early, late)
	}
	if keys, evicted := watcher.DBSize(t.Context()).Val(), cluster.InfoField(t, watcher, "evicted_keys"); keys == 0 || evicted == 0 {
		t.Errorf("%d keys are left, and %d were evicted", keys, evicted)
	}
	cluster.WaitFor(t, func() bool {
		return watcher.DBSize(t.Context()).Val()+cluster.InfoField(t, watcher, "evicted_keys") == next.Load()
	})
	for i := range neighbourKeys {
		if got, err := neighbour.Get(t.Context(), fmt.Sprint("key:", i)).Int(); err != nil || got != i {
			t.Fatalf("the neighbour's key %d is %d, %v", i, got, err)
		}
	}
	if evicted := cluster.InfoField(t, neighbour, "evicted_keys"); evicted != 0 {
		t.Errorf("the neighbour counts %d evicted keys", evicted)
	}
	if status := server.MustCLI("status"); strings.Contains(status, "namespace_at_limit") {
		t.Errorf("a full cache is reported as a problem:\n%s", status)
	}
}

// awaitCompactions waits until no compaction runs. How far they fall behind the writers depends on the machine.
func awaitCompactions(p *cluster.Process, metricsAddr string) {
	p.T.Helper()
	p.RetryUntil("finishing its compactions", func(ctx context.Context) error {
		text, err := cluster.HTTPGet(ctx, "http://"+metricsAddr+"/metrics")
		if err == nil && !strings.Contains(text, "\natoll_pebble_compactions 0\n") {
			return errors.New("atoll_pebble_compactions is not 0")
		}
		return err
	})
}

// treeBytes returns the size of all files below a directory that a running node uses.
func treeBytes(t *testing.T, dir string) (sum int64) {
	t.Helper()
	cluster.Must(t, filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = d.Info()
		}
		if errors.Is(err, fs.ErrNotExist) { // The node has just deleted the file.
			return nil
		}
		if err == nil {
			sum += info.Size()
		}
		return err
	}))
	return sum
}

// TestKillDuringEviction kills the primary while it evicts from caches of several policies. `debug verify` then recounts
// the killed node's rows against its counters. In the end both nodes must have the same keys and the same counters.
func TestKillDuringEviction(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	// A simulated node is killed only while it waits, whereas a real one may be in the middle of a step.
	simulation.RunBoth(t, func(t *testing.T) {
		if !cluster.Simulated() {
			cluster.TolerateStalls(t)
		}
		seed := seedtest.Seed(t)
		g := cluster.StartGroup(t, 0)
		g.Join(smallFiles...)
		g.Join(smallFiles...)
		primary := g.AwaitInSync()
		tokens := []string{
			cluster.CreateCache(t, g.Meta, adminapi.CreateNamespace{Name: "lru", Eviction: "allkeys-lru"}, "bytes", 256<<10),
			cluster.CreateCache(t, g.Meta, adminapi.CreateNamespace{Name: "lfu", Eviction: "allkeys-lfu", Durability: "replicated"}, "keys", 300),
			cluster.CreateCache(t, g.Meta, adminapi.CreateNamespace{Name: "ttl", Eviction: "volatile-ttl", Durability: "local"}, "keys", 300),
		}
		for round := range cmp.Or(*evictionKills, sizetest.Pick(t, 1, 3)) {
			node := g.Nodes[primary]
			ctx, stop := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			for i, token := range slices.Repeat(tokens, 4) {
				c := node.Redis(token)
				wg.Go(func() { fillCache(ctx, c, rand.New(rand.NewPCG(seed, uint64(round<<8+i)))) })
			}
			for _, token := range tokens {
				c := node.Redis(token)
				before := cluster.InfoField(t, c, "evicted_keys")
				cluster.WaitFor(t, func() bool { return cluster.InfoField(t, c, "evicted_keys") > before+sizetest.Pick[int64](t, 50, 500) })
			}
			group, _, err := g.Meta.FirstGroupAndNodes(t.Context())
			cluster.Must(t, err)
			node.Kill()
			stop()
			wg.Wait()
			if v := node.VerifyDataDir(); len(v.Findings) > 0 || v.Data.Rows == 0 {
				t.Fatalf("round %d: %+v", round, v)
			}
			if round%2 == 0 { // In the other rounds the node may return before it is replaced.
				g.Await("seeing another primary", func(s adminapi.GroupStatus) bool { return s.Primary != g.IDs[primary] })
			}
			node.Restart()
			// Until the next epoch begins, the group's status still names the killed primary, with all members in sync.
			g.Await("seeing a new epoch", func(s adminapi.GroupStatus) bool { return s.Epoch > group.Epoch })
			primary = g.AwaitInSync()
		}

		// A former primary stays in the in-sync set of two while it rolls back or takes a full sync, and may answer LOADING until then.
		replica := g.Nodes[1-primary].Redis(tokens[0])
		g.Meta.RetryUntil("applying a write of the new epoch on the replica", func(ctx context.Context) error {
			if err := replica.Set(ctx, "last", "v", 0).Err(); err != nil {
				return err
			}
			return replica.Get(ctx, "last").Err()
		})
		for i, token := range tokens {
			a, b := g.Nodes[primary].Redis(token), g.Nodes[1-primary].Redis(token)
			g.Meta.RetryUntil(fmt.Sprint("having equal copies of cache ", i), func(ctx context.Context) error {
				onA, onB := dumpAll(t, a), dumpAll(t, b)
				bytesA, bytesB := cluster.InfoField(t, a, "namespace_bytes"), cluster.InfoField(t, b, "namespace_bytes")
				if keys := int64(len(onA)); keys == 0 || !maps.Equal(onA, onB) || a.DBSize(ctx).Val() != keys || b.DBSize(ctx).Val() != keys || bytesA != bytesB {
					return fmt.Errorf("the primary has %d keys of %d bytes, and the replica %d of %d", keys, bytesA, len(onB), bytesB)
				}
				return nil
			})
		}
		for _, node := range g.Nodes {
			node.Stop()
			if v := node.VerifyDataDir(); len(v.Findings) > 0 {
				t.Errorf("in the end: %+v", v.Findings)
			}
		}
	})
}

// fillCache writes keys of several types that expire much later, until ctx ends. Some of them take many rows. Errors are
// expected, because the node is killed.
func fillCache(ctx context.Context, c *redis.Client, r *rand.Rand) {
	for ctx.Err() == nil {
		tx := c.TxPipeline()
		kind := r.IntN(4)
		key := fmt.Sprint(kind, ":", r.IntN(100_000))
		var items []any
		for i := range 1 + r.IntN(10)*r.IntN(2)*r.IntN(30) {
			items = append(items, i, r.Uint64())
		}
		switch kind {
		case 0:
			tx.Set(ctx, key, strings.Repeat("v", r.IntN(2000)), 0)
		case 1:
			tx.HSet(ctx, key, items...)
		case 2:
			tx.RPush(ctx, key, items...)
		case 3:
			tx.Do(ctx, append([]any{"ZADD", key}, items...)...)
		}
		tx.Expire(ctx, key, time.Hour)
		tx.Expire(ctx, key, time.Hour+time.Duration(r.IntN(3600))*time.Second) // A change of the expiry spreads a large collection.
		_, _ = tx.Exec(ctx)
		cluster.Pace()
	}
}

// dumpAll returns the serialized values of all keys.
func dumpAll(t *testing.T, c *redis.Client) map[string]string {
	t.Helper()
	keys, err := c.Keys(t.Context(), "*").Result()
	cluster.Must(t, err)
	all := map[string]string{}
	for _, key := range keys {
		all[key] = c.Dump(t.Context(), key).Val() // A key that was just evicted is empty, and the caller tries again.
	}
	return all
}
