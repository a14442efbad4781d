package sessions

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestRunawayScripts runs one tenant's scripts that loop forever or fill memory, on many connections. That tenant's
// keys are unlocked after script-time, and another tenant is served throughout. The test keeps a processor busy, so it
// is not parallel.
func TestRunawayScripts(t *testing.T) {
	sizetest.MediumOrLong(t)
	cluster.TolerateStalls(t)
	s := cluster.StartServer(t, "--script-time=2s", "--client-memory=64MiB")
	loud, quiet := s.CreateNamespace("loud"), s.CreateNamespace("quiet")
	ctx, stop := context.WithCancel(t.Context())
	var begun, storm sync.WaitGroup
	defer storm.Wait()
	defer stop()
	for i := range 20 {
		c := s.Redis(loud, func(o *redis.Options) { o.ReadTimeout = -1 }) // a script may wait behind all the others
		storm.Go(func() {
			<-ctx.Done()
			_ = c.Close() // This interrupts a waiting call.
		})
		begun.Add(1)
		storm.Go(func() {
			script := []string{"while true do end", "local t = {} while true do t[#t + 1] = {} end", "while true do redis.call('INCR', KEYS[1]) end"}[i%3]
			begun.Done()
			for ctx.Err() == nil {
				err := c.Do(ctx, "EVAL", script, 1, "k").Err()
				if err == nil || ctx.Err() == nil && !strings.Contains(err.Error(), "nothing was written") && !strings.HasPrefix(err.Error(), "BUSY") {
					t.Errorf("a script without an end was answered %v", err)
				}
			}
		})
	}
	begun.Wait()
	for range 100 {
		got, err := s.Do(t.Context(), quiet, "EVAL", "return redis.call('INCR', KEYS[1])", 1, "k")
		if err != nil || got == int64(0) {
			t.Fatal(got, err)
		}
	}
	if got, err := s.Do(t.Context(), quiet, "GET", "k"); err != nil || got != "100" {
		t.Errorf("the quiet tenant has %v, %v", got, err)
	}
	stop()
	storm.Wait()
	s.RetryUntil("free", func(ctx context.Context) error {
		_, err := s.Do(ctx, loud, "SET", "k", "v")
		return err
	})
}
