package clients

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

var reshards = flag.Int("reshards", 2, "how often a namespace's shards are doubled under cluster clients and workers, up to 8")

// splitUnderLoad doubles the shards of a namespace several times, while every load runs.
func splitUnderLoad(t *testing.T, meta *cluster.Process, name string, loads []load) {
	t.Helper()
	changeUnderLoad(t, loads, *reshards, func(n int) {
		if _, stderr, err := meta.CLI("ns", "reshard", name, "--shards", strconv.Itoa(1<<n), "--yes"); err != nil {
			t.Fatalf("reshard: %v\n%s", err, stderr)
		}
	})
	ns, err := meta.Admin().Namespace(t.Context(), name)
	cluster.Must(t, err)
	owners := map[uint32]bool{}
	for _, s := range ns.Shards {
		owners[s.Group] = true
	}
	if len(ns.Shards) != 1<<*reshards || len(owners) < 2 {
		t.Errorf("the namespace has %d shards in %d groups", len(ns.Shards), len(owners))
	}
}

// clusterClientsFollowSplits checks that Redis Cluster clients see no error during splits, that no increment is lost
// or doubled, and that their queues lose no job.
func clusterClientsFollowSplits(t *testing.T, g *cluster.Group) {
	const name = "split-cluster"
	seed := g.Nodes[0].RESPAddr
	token := g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Group: 1, ClusterMode: true})
	goRedis, _ := clusterClients(t, seed, token)
	loads := append(queueLoads(t, goRedis), counterLoads(t, seed, token)...)
	loads = append(loads, asynqLoad(t, asynq.RedisClusterClientOpt{Addrs: []string{seed}, Password: token, ReadTimeout: cluster.ReadyWait}))
	for _, c := range []struct {
		tool           string
		probe, program []string
	}{
		{"python3-redis", pythonHas("redis.cluster"), []string{python, programs + "/cluster_counter.py"}},
		{"ioredis", []string{"node", "-e", "require('ioredis')"}, []string{"node", programs + "/cluster_counter.js"}},
		{"jedis", []string{"javap", "redis.clients.jedis.RedisClusterClient"}, []string{"java", programs + "/ClusterCounter.java"}},
	} {
		if cluster.Has(t, c.tool, c.probe...) {
			d := startDialogue(t, []string{"SEED=" + seed, "REDIS_TOKEN=" + token}, c.program...)
			loads = append(loads, counterLoad(c.tool, func(key string, want int64) error { return d.ask(fmt.Sprint(key, " ", want)) }))
		}
	}
	splitUnderLoad(t, g.Meta, name, loads)
}

// workersFollowSplits checks that the queues of plain clients with pools lose no job during splits.
func workersFollowSplits(t *testing.T, g *cluster.Group) {
	const name = "split-queues"
	addr, token := g.Nodes[0].RESPAddr, g.CreateNamespace(name)
	pool := redis.NewClient(&redis.Options{Addr: addr, Password: token, MaxRetries: -1, ReadTimeout: cluster.ReadyWait})
	defer pool.Close()
	splitUnderLoad(t, g.Meta, name, append(queueLoads(t, pool), asynqLoad(t, asynq.RedisClientOpt{Addr: addr, Password: token, ReadTimeout: cluster.ReadyWait})))
}

// quarterTags are hash tags from each quarter of the slots.
var quarterTags = []string{"{b}", "{c}", "{d}", "{a}"}

// counterLoad increments a counter for each tag in each operation. incr must check that the result is want.
func counterLoad(name string, incr func(key string, want int64) error) load {
	return load{name, func(n int) (err error) {
		for _, tag := range quarterTags {
			err = cmp.Or(err, incr(tag+name, int64(n+1)))
		}
		return err
	}}
}

// counterLoads returns a counterLoad for each of the cluster clients of go-redis and rueidis.
func counterLoads(t *testing.T, seed, token string) []load {
	goRedis, rueidisClient := clusterClients(t, seed, token)
	return []load{
		counterLoad("go-redis INCR", func(key string, want int64) error { return expectCount(want)(goRedis.Incr(t.Context(), key).Result()) }),
		counterLoad("rueidis INCR", func(key string, want int64) error {
			return expectCount(want)(rueidisClient.Do(t.Context(), rueidisClient.B().Incr().Key(key).Build()).AsInt64())
		}),
	}
}

func expectCount(want int64) func(int64, error) error {
	return func(got int64, err error) error {
		if err == nil && got != want {
			return fmt.Errorf("the count is %d, want %d", got, want)
		}
		return err
	}
}

// queueLoads returns a reliable queue for each tag. In each operation a worker waits for a job, which another connection
// pushes, and acknowledges it in a transaction.
func queueLoads(t *testing.T, c redis.UniversalClient) (loads []load) {
	ctx := t.Context()
	for _, tag := range quarterTags {
		loads = append(loads, load{"queue " + tag, func(n int) error {
			pushed := make(chan error, 1)
			// The delay makes it likely that a split finds the worker blocked.
			time.AfterFunc(5*time.Millisecond, func() { pushed <- c.LPush(ctx, tag+"waiting", n).Err() })
			err := expectCount(int64(n))(c.BLMove(ctx, tag+"waiting", tag+"active", "RIGHT", "LEFT", cluster.ReadyWait).Int64())
			if err := errors.Join(err, <-pushed); err != nil {
				return err
			}
			tx := c.TxPipeline()
			removed, done := tx.LRem(ctx, tag+"active", 0, n), tx.Incr(ctx, tag+"done")
			_, err = tx.Exec(ctx)
			return cmp.Or(err, expectCount(1)(removed.Result()), expectCount(int64(n+1))(done.Result()))
		}})
	}
	return loads
}
