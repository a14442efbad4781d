package sessions

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func wantErrorCode(t *testing.T, what string, err error, code string) {
	t.Helper()
	if err == nil || !strings.HasPrefix(err.Error(), code) {
		t.Errorf("%s: error %v, want %s", what, err, code)
	}
}

// A replica's own script cache decides whether EVALSHA finds a script, although the primary runs it.
func TestScriptCacheOfAReplica(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		primary := cluster.StartServer(t)
		replica := primary.StartDataNode("--memory", "256MiB")
		replica.WaitReady()
		ctx, c := t.Context(), replica.Redis(primary.CreateNamespace("acme"))
		replica.RetryUntil("a forwarded write", func(ctx context.Context) error { return c.Set(ctx, "k", 0, 0).Err() })
		const text = "return redis.call('INCR', KEYS[1])"
		keys, sha := []string{"k"}, c.ScriptLoad(ctx, text).Val()
		cluster.Must(t, c.EvalSha(ctx, sha, keys).Err())
		cluster.Must(t, c.ScriptFlush(ctx).Err())
		wantErrorCode(t, "EVALSHA after SCRIPT FLUSH", c.EvalSha(ctx, sha, keys).Err(), "NOSCRIPT")

		reader := c.ScriptLoad(ctx, "return redis.call('GET', KEYS[1])").Val()
		tx := c.TxPipeline()
		unknown, read := tx.EvalSha(ctx, sha, keys), tx.EvalShaRO(ctx, reader, keys)
		tx.ScriptLoad(ctx, text)
		loaded := tx.EvalSha(ctx, sha, keys)
		tx.ScriptFlush(ctx)
		flushed := tx.EvalSha(ctx, sha, keys)
		_, _ = tx.Exec(ctx) // each command's own error is checked
		wantErrorCode(t, "an unknown script in a transaction", unknown.Err(), "NOSCRIPT")
		wantErrorCode(t, "a script that the transaction has flushed", flushed.Err(), "NOSCRIPT")
		if read.Val() != "1" || loaded.Val() != int64(2) {
			t.Errorf("known scripts in a transaction: %v and %v", read, loaded)
		}

		// The replica sends the script's text for each EVALSHA, and must not hold more of these copies than its budget allows.
		large := c.ScriptLoad(ctx, "return 1 --"+strings.Repeat("x", 1<<20)).Val()
		tx = c.TxPipeline()
		tx.Incr(ctx, "k")
		for range 100 {
			tx.EvalSha(ctx, large, nil)
		}
		if _, err := tx.Exec(ctx); err == nil || !strings.Contains(err.Error(), "LIMIT memory") || c.Get(ctx, "k").Val() != "2" {
			t.Errorf("a transaction that needs 100 MiB of script texts: %v", err)
		}
		pipe := c.Pipeline()
		for range 40 {
			pipe.EvalSha(ctx, large, nil)
		}
		_, err := pipe.Exec(ctx)
		cluster.Must(t, err) // a pipeline is forwarded in parts
	})
}

func TestLoadedScriptsOutliveOneOffScripts(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		p := cluster.StartServer(t, "--memory", "256MiB")
		ctx, c := t.Context(), p.Redis(p.CreateNamespace("acme"))
		sha := c.ScriptLoad(ctx, "return 'loaded'").Val()
		_, err := c.Pipelined(ctx, func(pipe redis.Pipeliner) error {
			for i := range 10_100 {
				pipe.Eval(ctx, fmt.Sprint("return ", i), nil)
			}
			return nil
		})
		cluster.Must(t, err)
		for i := 0; err == nil && i < 100; i++ {
			err = c.ScriptLoad(ctx, fmt.Sprint("return ", i, " --", strings.Repeat("x", 1<<20))).Err()
		}
		wantErrorCode(t, "SCRIPT LOAD of 100 MiB", err, "LIMIT memory")
		if got, err := c.EvalSha(ctx, sha, nil).Text(); got != "loaded" {
			t.Errorf("the first script: %q, %v", got, err)
		}
	})
}

// A reply that references one string or table so often that it becomes huge is refused, and the script's writes are discarded.
func TestScriptReplyIsBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		p := cluster.StartServer(t, "--memory", "256MiB")
		ctx, c := t.Context(), p.Redis(p.CreateNamespace("acme"))
		for _, text := range []string{
			"local s,t=('x'):rep(1e6),{} for i=1,1000 do t[i]=s end return t",
			"local t={('x'):rep(1e3)} for i=1,20 do t={t,t} end return t",
		} {
			err := c.Eval(ctx, "redis.call('SET',KEYS[1],1) "+text, []string{"k"}).Err()
			if wantErrorCode(t, text, err, "LIMIT"); c.Exists(ctx, "k").Val() != 0 {
				t.Errorf("%s: the script's write was kept", text)
			}
		}
	})
}
