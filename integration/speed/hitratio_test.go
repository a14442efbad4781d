package speed

import (
	"container/list"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// This compares the hit ratios of Atoll and redis-server, in a little over 4 minutes:
//
//	go test ./integration/speed -run TestHitRatio -hitratio -v
var (
	hitRatio      = flag.Bool("hitratio", false, "compare the hit ratio of eviction with redis-server's")
	hitRatioKeys  = flag.Int("hitratio.keys", 10_000, "keys that each cache holds")
	hitRatioRate  = flag.Int("hitratio.rate", 2000, "requests a second to each cache")
	hitRatioPhase = flag.Duration("hitratio.phase", time.Minute, "length of the warm-up, and of the time after the failover; the measurement takes twice as long")
)

const (
	hitRatioBatch      = 100 // requests in one pipeline
	hitRatioValueBytes = 200
	// redisKeyBytes estimates Redis' memory for one key with its value. It only sets the step size of the calibration.
	redisKeyBytes = 280
	// calibrateEvery is the number of batches between two corrections of Redis' maxmemory.
	calibrateEvery = 40
)

// TestHitRatio sends each trace to a namespace and to a redis-server with the same policy, as an application does: GET,
// and SET after a miss.
//
// Three things keep the comparison fair. Both servers get each batch at the same moment. The requests are paced, so that
// a key stays cached for several ticks of Redis' LRU clock, which counts seconds, and the run covers several periods of
// its LFU decay, which counts minutes. And Redis' maxmemory is corrected all the time, so that it holds as many keys as
// the namespace does on average.
//
// After a warm-up, the hit ratios are measured for two phases. Then the primary is killed, and one more phase is measured on its
// successor. The default cache turns over in 7 to 20 seconds; a larger one needs longer to recover from a failover.
func TestHitRatio(t *testing.T) {
	if !*hitRatio {
		t.Skip("needs -hitratio: it takes minutes")
	}
	cluster.NeedProgram(t, *speedRedis)
	g := cluster.StartGroup(t, 2)
	g.Meta.UseLongLease()
	primary, seed := g.AwaitInSync(), seedtest.Seed(t)
	batches := int(hitRatioPhase.Seconds() * float64(*hitRatioRate) / hitRatioBatch)
	traces := hitRatioTraces(*hitRatioKeys, batches*hitRatioBatch/2)
	var pairs []*cachePair
	for _, trace := range traces {
		for _, policy := range []string{"allkeys-lru", "allkeys-lfu"} {
			pairs = append(pairs, newCachePair(t, g.Meta, fmt.Sprint("cache-", len(pairs)), policy, trace.make(rand.New(rand.NewPCG(seed, 0)))))
		}
	}
	runCaches(t, g.Nodes[primary], pairs, batches)
	steady := runCaches(t, g.Nodes[primary], pairs, 2*batches)
	g.Nodes[primary].Kill()
	primary = 1 - primary
	g.Nodes[primary].RetryUntil("taking writes", func(ctx context.Context) error {
		_, err := g.Nodes[primary].Do(ctx, "", "SET", "k", "v")
		return err
	})
	after := runCaches(t, g.Nodes[primary], pairs, batches)

	w := table(t, "trace\tpolicy\tatoll %\tredis %\texact LRU %\tatoll keys\tredis keys\tatoll % after failover\tredis % meanwhile")
	for i, pair := range pairs {
		s, name := steady[i], traces[i/2].name
		fmt.Fprintf(w, "%s\t%s\t%.1f\t%.1f\t%.1f\t%.0f\t%.0f\t%.1f\t%.1f\n", name, pair.policy, s.atoll.percent(), s.redis.percent(), s.exact.percent(),
			s.atoll.keys(), s.redis.keys(), after[i].atoll.percent(), after[i].redis.percent())
		if math.Abs(s.atoll.keys()/s.redis.keys()-1) > 0.01 {
			t.Errorf("%s, %s: the numbers of resident keys differ by more than 1%%", name, pair.policy)
		}
	}
	for i, trace := range traces {
		lru, lfu := steady[2*i], steady[2*i+1]
		if lru.atoll.percent() < lru.redis.percent()-2 {
			t.Errorf("%s: allkeys-lru is more than 2 points below Redis'", trace.name)
		}
		if trace.lfuTarget && lfu.atoll.percent() < max(lru.redis.percent(), lfu.redis.percent()) {
			t.Errorf("%s: allkeys-lfu is below Redis' better policy", trace.name)
		}
	}
}

// tally counts what one cache did during some batches.
type tally struct {
	batches, hits int
	keysSum       int // the sum over the batches of the number of keys after each
}

func (t *tally) add(hits, keys int) {
	t.batches, t.hits, t.keysSum = t.batches+1, t.hits+hits, t.keysSum+keys
}

// percent returns the hit ratio, rounded to the tenth of a point that is printed.
func (t tally) percent() float64 {
	return math.Round(1000*float64(t.hits)/float64(t.batches*hitRatioBatch)) / 10
}

// keys returns the mean number of resident keys.
func (t tally) keys() float64 { return float64(t.keysSum) / float64(t.batches) }

type tallies struct{ atoll, redis, exact tally }

// cachePair is a namespace and a redis-server that get the same trace.
type cachePair struct {
	policy, token string
	next          trace
	redis         *redis.Client
	maxmemory     int64
	exact         exactLRU
}

func newCachePair(t *testing.T, meta *cluster.Process, name, policy string, next trace) *cachePair {
	t.Helper()
	made, err := meta.Admin().CreateNamespace(t.Context(), adminapi.CreateNamespace{
		Name: name, Eviction: policy, Limits: map[string]adminapi.SetLimit{"keys": {Hard: uint64(*hitRatioKeys)}}, Token: &adminapi.CreateToken{},
	}, adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(t, err)
	addr, _ := cluster.StartRedis(t, *speedRedis, "--maxmemory-policy", policy)
	p := &cachePair{
		policy: policy, token: made.Token.Secret, next: next, exact: exactLRU{capacity: *hitRatioKeys, keys: map[int]*list.Element{}},
		redis: redis.NewClient(&redis.Options{Addr: addr, DisableIdentity: true, ReadTimeout: cluster.ReadyWait}),
	}
	t.Cleanup(func() { _ = p.redis.Close() })
	empty, err := strconv.ParseInt(p.redis.InfoMap(t.Context(), "memory").Item("Memory", "used_memory"), 10, 64)
	cluster.Must(t, err)
	cluster.Must(t, p.growRedis(t.Context(), empty+int64(*hitRatioKeys)*redisKeyBytes))
	return p
}

// growRedis adds to Redis' maxmemory. bytes may be negative.
func (p *cachePair) growRedis(ctx context.Context, bytes int64) error {
	p.maxmemory += bytes
	return p.redis.ConfigSet(ctx, "maxmemory", strconv.FormatInt(p.maxmemory, 10)).Err()
}

// runCaches continues all traces at once, for a number of batches.
func runCaches(t *testing.T, primary *cluster.Process, pairs []*cachePair, batches int) []tallies {
	t.Helper()
	results, errs := make([]tallies, len(pairs)), make([]error, len(pairs))
	began := time.Now()
	var wg sync.WaitGroup
	for i, p := range pairs {
		atoll := primary.Redis(p.token)
		wg.Go(func() { results[i], errs[i] = p.run(t.Context(), atoll, batches) })
	}
	wg.Wait()
	cluster.Must(t, errors.Join(errs...))
	t.Logf("%d requests to each cache took %v", batches*hitRatioBatch, time.Since(began).Round(time.Second))
	return results
}

func (p *cachePair) run(ctx context.Context, atoll *redis.Client, batches int) (sum tallies, err error) {
	tick := time.NewTicker(time.Second * hitRatioBatch / time.Duration(*hitRatioRate))
	defer tick.Stop()
	batch := make([]int, hitRatioBatch)
	surplus := 0 // the keys that Atoll had more than Redis, summed over the batches since the last correction
	for n := 1; n <= batches; n++ {
		<-tick.C
		for i := range batch {
			batch[i] = p.next()
		}
		hits, atollKeys, err := serveBatch(ctx, atoll, batch)
		if err != nil {
			return sum, fmt.Errorf("atoll: %w", err)
		}
		sum.atoll.add(hits, atollKeys)
		hits, redisKeys, err := serveBatch(ctx, p.redis, batch)
		if err != nil {
			return sum, fmt.Errorf("redis: %w", err)
		}
		sum.redis.add(hits, redisKeys)
		sum.exact.add(p.exact.serve(batch), len(p.exact.keys))

		if surplus += atollKeys - redisKeys; n%calibrateEvery == 0 {
			// Half a step, because Redis needs a while to fill the memory that it gains.
			if err := p.growRedis(ctx, int64(surplus/calibrateEvery*redisKeyBytes/2)); err != nil {
				return sum, err
			}
			surplus = 0
		}
	}
	return sum, nil
}

// serveBatch reads a batch of keys and stores those that were missing. It returns the hits, and the cache's number of keys.
func serveBatch(ctx context.Context, c *redis.Client, batch []int) (hits, keys int, err error) {
	reads, writes := c.Pipeline(), c.Pipeline()
	for _, key := range batch {
		reads.Get(ctx, fmt.Sprintf("key:%08d", key))
	}
	replies, _ := reads.Exec(ctx) // Each reply has its own error.
	value := strings.Repeat("v", hitRatioValueBytes)
	for i, reply := range replies {
		switch err := reply.Err(); {
		case err == nil:
			hits++
		case errors.Is(err, redis.Nil):
			writes.Set(ctx, fmt.Sprintf("key:%08d", batch[i]), value, 0)
		default:
			return 0, 0, err
		}
	}
	size := writes.DBSize(ctx)
	_, err = writes.Exec(ctx)
	return hits, int(size.Val()), err
}
