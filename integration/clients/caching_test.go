package clients

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// cachingClient reads through the cache that its library keeps.
type cachingClient struct {
	name string
	get  func(ctx context.Context, key string) (value string, err error) // "" for a key that isn't there
	hits func() int
}

// TestClientSideCaching reads through the client-side caches of go-redis and rueidis, on a primary and on a replica,
// while another client writes, expires and flushes keys. After the writes, every cache must agree with the primary: a
// missed invalidation would leave a stale value.
func TestClientSideCaching(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	primary := cluster.StartServer(t)
	primary.UseLongLease()
	replica := primary.StartDataNode()
	replica.WaitReady()
	token := primary.CreateNamespace("acme")
	var clients []*cachingClient
	for _, p := range []*cluster.Process{primary, replica} {
		clients = append(clients, cachingGoRedis(p, token), cachingRueidis(t, p, token))
	}
	writer := primary.Redis(token)
	ctx, cancel := context.WithTimeout(t.Context(), cluster.ReadyWait)
	defer cancel()

	const keys = 8
	written := make(chan struct{})
	var readers sync.WaitGroup
	for i, c := range clients {
		readers.Go(func() {
			rng := rand.New(rand.NewPCG(1, uint64(i)))
			for {
				select {
				case <-written:
					return
				// A cache hit never blocks, so the reader must leave the processor to the writer.
				case <-time.After(time.Millisecond):
				}
				if _, err := c.get(ctx, strconv.Itoa(rng.IntN(keys))); err != nil {
					t.Errorf("%s: %v", c.name, err)
					return
				}
			}
		})
	}
	rng := rand.New(rand.NewPCG(2, 2))
	for n := range 300 {
		if err := changeCached(ctx, writer, rng, strconv.Itoa(rng.IntN(keys)), n); err != nil {
			t.Errorf("write %d: %v", n, err)
			break
		}
		time.Sleep(2 * time.Millisecond)
	}
	close(written)
	readers.Wait()

	for _, c := range clients {
		primary.RetryUntil("shown by "+c.name, func(ctx context.Context) error {
			for i := range keys {
				key := strconv.Itoa(i)
				want, err := writer.Get(ctx, key).Result()
				if err != nil && !errors.Is(err, redis.Nil) {
					return err
				}
				if got, err := c.get(ctx, key); err != nil || got != want {
					return fmt.Errorf("%s is %q, and the copy %q, %v", key, want, got, err)
				}
			}
			if c.hits() == 0 {
				return errors.New("the client has asked the server each time")
			}
			return nil
		})
	}
}

// changeCached changes a key by a random method: a write, deletion, expiry, flush, script or transaction. n must be a new value.
func changeCached(ctx context.Context, c *redis.Client, rng *rand.Rand, key string, n int) error {
	switch way := rng.IntN(20); {
	case way == 0:
		return c.FlushDB(ctx).Err()
	case way < 3:
		return c.Del(ctx, key).Err()
	case way < 8:
		return c.Set(ctx, key, n, time.Duration(1+rng.IntN(50))*time.Millisecond).Err()
	case way < 11:
		return c.Eval(ctx, "return redis.call('SET', KEYS[1], ARGV[1])", []string{key}, n).Err()
	case way < 14:
		_, err := c.TxPipelined(ctx, func(p redis.Pipeliner) error {
			p.Set(ctx, key, n, 0)
			return p.Append(ctx, key, "x").Err()
		})
		return err
	default:
		return c.Set(ctx, key, n, 0).Err()
	}
}

func cachingGoRedis(p *cluster.Process, token string) *cachingClient {
	c := p.Redis(token, func(o *redis.Options) {
		o.Protocol, o.ClientSideCacheConfig = 3, &redis.ClientSideCacheConfig{MaxEntries: 1000}
	})
	return &cachingClient{
		name: "go-redis on the " + p.Kind + " node",
		get: func(ctx context.Context, key string) (string, error) {
			value, err := c.Get(ctx, key).Result()
			if errors.Is(err, redis.Nil) {
				err = nil
			}
			return value, err
		},
		hits: func() int { return int(c.CSCStats().Hits) },
	}
}

func cachingRueidis(t *testing.T, p *cluster.Process, token string) *cachingClient {
	r := newRueidis(t, p, token)
	hits := 0
	return &cachingClient{
		name: "rueidis on the " + p.Kind + " node",
		get: func(ctx context.Context, key string) (string, error) {
			reply := r.DoCache(ctx, r.B().Get().Key(key).Cache(), time.Hour)
			if reply.IsCacheHit() {
				hits++
			}
			value, err := reply.ToString()
			if rueidis.IsRedisNil(err) {
				err = nil
			}
			return value, err
		},
		hits: func() int { return hits },
	}
}
