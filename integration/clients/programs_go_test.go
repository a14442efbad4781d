package clients

import (
	"errors"
	"flag"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	locks "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

var programsAddr = flag.String("programs.addr", "", "the server that TestProgramsGo uses, such as an empty redis-server; empty starts Atoll")

// TestProgramsGo runs Go libraries that rely on scripts against one cluster at once, each in its own namespace. Those
// that do everything in scripts also run against a replica, where plain reads could be stale.
func TestProgramsGo(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	var nodes []*cluster.Process
	if *programsAddr == "" {
		s := cluster.StartServer(t)
		replica := s.StartDataNode()
		replica.WaitReady()
		nodes = []*cluster.Process{s, replica}
	}
	for _, p := range []struct {
		name  string
		use   func(*testing.T, *redis.Options)
		nodes int
	}{
		{"asynq", useAsynq, 1},
		{"go-redis", useGoRedisScripts, 1},
		{"redis-cli", useCLIScripts, 2},
		{"redsync", useRedsync, 1},
		{"rueidis", useRueidisScripts, 1},
		{"token-bucket", useTokenBucket, 2},
	} {
		for _, node := range nodes[:min(p.nodes, len(nodes))] {
			name := p.name + "-" + node.Kind
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				p.use(t, &redis.Options{Addr: node.RESPAddr, Username: name, Password: node.CreateNamespace(name), ReadTimeout: cluster.ReadyWait})
			})
		}
		if nodes == nil {
			t.Run(p.name, func(t *testing.T) {
				t.Parallel()
				p.use(t, &redis.Options{Addr: *programsAddr, ReadTimeout: cluster.ReadyWait})
			})
		}
	}
}

// connect returns a client of one database. The test's cleanup closes it.
func connect(t *testing.T, o *redis.Options, db int) *redis.Client {
	own := *o
	own.DB = db
	c := redis.NewClient(&own)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// useRedsync increments a counter under a Redlock over three databases. An increment is a read and a write, so counts
// are lost if two workers hold the lock at once.
func useRedsync(t *testing.T, o *redis.Options) {
	ctx := t.Context()
	var pools []locks.Pool
	for db := range 3 {
		pools = append(pools, goredis.NewPool(connect(t, o, db)))
	}
	rs := redsync.New(pools...)
	c := connect(t, o, 3)
	expiry := redsync.WithExpiry(20 * cluster.ReadyWait) // Redsync's timeout for a call is a twentieth of this.
	const workers, times = 5, 20
	seed := seedtest.Seed(t)
	var wg sync.WaitGroup
	for i := range uint64(workers) {
		// The workers back off for different times, so that one of them gets a majority.
		rng := rand.New(rand.NewPCG(seed, i))
		wait := func(int) time.Duration { return time.Duration(rng.Int64N(int64(10 * time.Millisecond))) }
		wg.Go(func() {
			lock := rs.NewMutex("counting", expiry, redsync.WithTries(1e6), redsync.WithRetryDelayFunc(wait))
			for range times {
				if err := lock.LockContext(ctx); err != nil {
					t.Error(err)
					return
				}
				n, err := c.Get(ctx, "count").Int()
				if err != nil && !errors.Is(err, redis.Nil) {
					t.Error(err)
				}
				if err := c.Set(ctx, "count", n+1, 0).Err(); err != nil {
					t.Error(err)
				}
				if ok, err := lock.UnlockContext(ctx); !ok || err != nil {
					t.Errorf("unlock: %v, %v", ok, err)
				}
			}
		})
	}
	wg.Wait()
	if n, err := c.Get(ctx, "count").Int(); err != nil || n != workers*times {
		t.Errorf("counted to %d, %v; want %d", n, err, workers*times)
	}

	mine, other := rs.NewMutex("mine", expiry), rs.NewMutex("mine", expiry)
	if err := mine.LockContext(ctx); err != nil {
		t.Fatal(err)
	}
	var taken *redsync.ErrTaken
	if err := other.TryLockContext(ctx); !errors.As(err, &taken) {
		t.Errorf("somebody else's lock: %v", err)
	}
	if ok, err := mine.ExtendContext(ctx); !ok || err != nil {
		t.Errorf("extend: %v, %v", ok, err)
	}
	for db := range 2 {
		if err := connect(t, o, db).Del(ctx, "mine").Err(); err != nil {
			t.Fatal(err)
		}
	}
	if ok, err := mine.UnlockContext(ctx); ok || !errors.Is(err, redsync.ErrLockAlreadyExpired) {
		t.Errorf("unlock what two of three have forgotten: %v, %v", ok, err)
	}
}

// bucketScript takes a token from a token bucket, using the server's clock. It returns whether it got a token, the call's sequence number,
// the time in microseconds, and the remaining tokens.
const bucketScript = `
local most, rate = tonumber(ARGV[1]), tonumber(ARGV[2])
local clock = redis.call('TIME')
local now = clock[1] * 1000000 + clock[2]
local tokens, at = unpack(redis.call('HMGET', KEYS[1], 'tokens', 'at'))
if at then
	now = math.max(now, at)
	tokens = math.min(most, tokens + (now - at) * rate / 1000000)
else
	tokens = most
end
local taken = tokens >= 1
if taken then tokens = tokens - 1 end
local left = string.format('%.17g', tokens)
redis.call('HSET', KEYS[1], 'tokens', left, 'at', now)
redis.call('PEXPIRE', KEYS[1], 3600000)
return {taken and 1 or 0, redis.call('HINCRBY', KEYS[1], 'calls', 1), now, left}`

// useTokenBucket lets many clients take tokens from one bucket, while the script cache is flushed again and again. It
// then replays the calls in a model, which must give the same answers.
func useTokenBucket(t *testing.T, o *redis.Options) {
	const clients, times, most, rate = 5, 100, 50, 10
	ctx := t.Context()
	script := redis.NewScript(bucketScript)
	type call struct {
		taken  bool
		n, now int64
		left   string
	}
	var mu sync.Mutex
	var calls []call
	var wg sync.WaitGroup
	for i := range clients {
		c := connect(t, o, 0)
		wg.Go(func() {
			for n := range times {
				if i == 0 && n%20 == 0 {
					if err := c.ScriptFlush(ctx).Err(); err != nil {
						t.Error(err)
					}
				}
				r, err := script.Run(ctx, c, []string{"bucket"}, most, rate).Slice()
				if err != nil || len(r) != 4 {
					t.Errorf("take a token: %v, %v", r, err)
					return
				}
				mu.Lock()
				calls = append(calls, call{r[0] == int64(1), r[1].(int64), r[2].(int64), r[3].(string)})
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	slices.SortFunc(calls, func(a, b call) int { return int(a.n - b.n) })

	tokens, taken := float64(most), 0
	for i, c := range calls {
		if c.n != int64(i+1) {
			t.Fatalf("call %d has the number %d", i+1, c.n)
		}
		if i > 0 {
			tokens = min(most, tokens+float64((c.now-calls[i-1].now)*rate)/1e6)
		}
		if c.taken != (tokens >= 1) {
			t.Fatalf("call %d of %v tokens: %+v", c.n, tokens, c)
		}
		if c.taken {
			tokens--
			taken++
		}
		if left, err := strconv.ParseFloat(c.left, 64); err != nil || left != tokens {
			t.Fatalf("call %d leaves %v tokens, want %v", c.n, c.left, tokens)
		}
	}
	allowed := most + float64((calls[len(calls)-1].now-calls[0].now)*rate)/1e6
	if len(calls) != clients*times || float64(taken) > allowed || taken == len(calls) {
		t.Errorf("%d of %d calls got a token, and %v were there", taken, len(calls), allowed)
	}
	t.Logf("%d of %d calls got a token", taken, len(calls))
}
