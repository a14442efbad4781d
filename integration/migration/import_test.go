package migration

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

var (
	importKeys = flag.Int("import.keys", 3000, "keys that the source of TestImport has before the import begins")
	importTime = flag.Duration("import.time", 6*time.Second, "how long the source is written to, and cuts happen")
	importRate = flag.Int("import.rate", 2000, "writes a second meanwhile")
)

// TestImport imports a redis-server under write load, while it kills the importer, the node and the source's
// connections at random. In the end both servers must have the same data.
func TestImport(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	seed := seedtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	addr, source := startRedisSource(t, "--repl-backlog-size", "256mb")
	w := importWriter{rng: rand.New(rand.NewPCG(seed, 1))}
	const pipelineMax = 3000 // commands
	for left := *importKeys; left > 0; left -= pipelineMax {
		w.write(t, source, min(left, pipelineMax))
	}

	server := cluster.StartServer(t)
	token := server.CreateNamespace("acme")
	start := importStarter(t, server, "redis://"+addr, "--into", "acme", "--spool-dir", t.TempDir())
	run := start()
	ctx, done := context.WithTimeout(t.Context(), *importTime)
	defer done()
	var writes sync.WaitGroup
	writes.Go(func() {
		const steps = 20 // Per second.
		tick := time.NewTicker(time.Second / steps)
		defer tick.Stop()
		for ctx.Err() == nil {
			w.write(t, source, *importRate/steps)
			<-tick.C
		}
	})
	cuts := map[string]int{}
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-time.After(time.Duration(rng.IntN(1500)) * time.Millisecond):
		}
		switch rng.IntN(4) {
		case 0:
			run.kill()
			run = start()
			cuts["importer"]++
		case 1:
			server.Kill()
			server.Restart()
			cuts["node"]++
		default:
			source.Do(ctx, "CLIENT", "KILL", "TYPE", "REPLICA")
			cuts["source"]++
		}
	}
	writes.Wait()
	run.kill()
	t.Log("cuts:", cuts)
	start("--finish").expect(0)
	target := server.Redis(token)
	if diff := importDiff(t, source, target); diff != "" {
		t.Error(diff)
	}
	mustDo(t, target, "SET own write")
}

// importWriter sends random writes to a source.
type importWriter struct{ rng *rand.Rand }

func (w *importWriter) write(t *testing.T, c *redis.Client, n int) {
	p := c.Pipeline()
	for i := range n {
		ctx := t.Context()
		k := w.rng.IntN(*importKeys)
		key := func(kind string) string { return fmt.Sprint(kind, k%max(1, *importKeys/10)) }
		switch w.rng.IntN(16) {
		case 0, 1, 2, 3:
			p.Set(ctx, fmt.Sprint("s", k), fmt.Sprintf("%0100d", w.rng.Uint64()), 0)
		case 4, 5:
			p.Incr(ctx, fmt.Sprint("n", k%100))
		case 6:
			p.Set(ctx, fmt.Sprint("s", k), "short-lived", time.Duration(1+w.rng.IntN(4000))*time.Millisecond)
		case 7:
			p.PExpire(ctx, fmt.Sprint("s", k), time.Duration(1+w.rng.IntN(600_000))*time.Millisecond)
		case 8:
			p.Del(ctx, fmt.Sprint("s", k))
		case 9:
			p.HIncrBy(ctx, key("h"), fmt.Sprint("f", i%300), 1)
		case 10:
			p.RPush(ctx, key("l"), i, "x")
		case 11:
			p.LPop(ctx, key("l"))
		case 12:
			p.ZIncrBy(ctx, key("z"), 1.5, fmt.Sprint("m", i%300))
		case 13:
			p.XAdd(ctx, &redis.XAddArgs{Stream: key("x"), MaxLen: 50, Values: []any{"f", i}})
		case 14:
			p.SAdd(ctx, key("t"), i%500)
			p.SPop(ctx, key("t"))
		case 15:
			p.Eval(ctx, "redis.call('INCR', KEYS[1]) redis.call('APPEND', KEYS[2], 'a') return redis.call('SETRANGE', KEYS[2], 5, 'b')", []string{"n0", key("a")})
		}
	}
	if _, err := p.Exec(t.Context()); err != nil && !errors.Is(err, redis.Nil) && t.Context().Err() == nil {
		t.Error(err)
	}
}

// importDiff returns the first difference between two servers.
func importDiff(t *testing.T, source, target *redis.Client) string {
	t.Helper()
	ctx := t.Context()
	for _, c := range []*redis.Client{source, target} { // KEYS removes expired keys.
		cluster.Must(t, c.Keys(ctx, "*").Err())
	}
	keys := func(c *redis.Client) map[string]bool {
		all := map[string]bool{}
		scan := c.Scan(ctx, 0, "*", 10_000).Iterator()
		for key := range scan.Vals(ctx) {
			all[key] = true
		}
		cluster.Must(t, scan.Err())
		return all
	}
	have := keys(target)
	for k := range keys(source) {
		want, got := importValue(ctx, source, k), importValue(ctx, target, k)
		if delete(have, k); want != got && want != importValue(ctx, source, k) { // The key expired between the reads.
			continue
		}
		if want != got {
			return fmt.Sprintf("%s is %.300s, want %.300s", k, got, want)
		}
	}
	for k := range have {
		if v := importValue(ctx, target, k); !strings.HasPrefix(v, "none") {
			return fmt.Sprintf("%s is there, and not at the source: %.300s", k, v)
		}
	}
	return ""
}

func importValue(ctx context.Context, c *redis.Client, key string) string {
	var v any
	kind := c.Type(ctx, key).Val()
	switch kind {
	case "string":
		v = c.Get(ctx, key).Val()
	case "hash":
		v = c.HGetAll(ctx, key).Val()
	case "list":
		v = c.LRange(ctx, key, 0, -1).Val()
	case "set":
		v = c.SMembersMap(ctx, key).Val()
	case "zset":
		v = c.ZRangeWithScores(ctx, key, 0, -1).Val()
	case "stream":
		v = c.XRange(ctx, key, "-", "+").Val()
	}
	return fmt.Sprint(kind, " ", c.Do(ctx, "PEXPIRETIME", key).Val(), " ", v)
}
