package helm

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// ledger writes new keys through the client Service, and records which writes were acknowledged.
type ledger struct {
	client *redis.Client

	mu      sync.Mutex
	acked   []string
	errs    []error       // Errors since the last audit, after the client's own retries.
	slowest time.Duration // The slowest write since the last audit.
}

// newClient returns a client with go-redis' default retries. Its timeouts are raised for slow machines.
func newClient(t *testing.T, c *cluster, token string) *redis.Client {
	client := redis.NewClient(&redis.Options{Addr: "atoll:6379", Dialer: c.dial, Password: token, ReadTimeout: time.Minute, PoolSize: 8})
	t.Cleanup(func() { client.Close() })
	return client
}

// startLedger writes until the cluster's test ends. Each writer has its own connection, and so its own pod.
func startLedger(c *cluster, token string) *ledger {
	t := c.owner
	l := &ledger{client: newClient(t, c, token)}
	var wg sync.WaitGroup
	for writer := range 6 {
		client := newClient(t, c, token)
		wg.Go(func() {
			for n := 0; t.Context().Err() == nil; n++ {
				l.write(client, fmt.Sprint(writer, "-", n))
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	t.Cleanup(wg.Wait)
	return l
}

func (l *ledger) write(client *redis.Client, key string) {
	start := time.Now()
	err := client.Set(context.Background(), key, key, 0).Err()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.slowest = max(l.slowest, time.Since(start))
	if err != nil {
		l.errs = append(l.errs, fmt.Errorf("%s: %w", time.Now().UTC().Format(time.TimeOnly+".000"), err))
	} else {
		l.acked = append(l.acked, key)
	}
}

func (l *ledger) acknowledged() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clip(l.acked)
}

// lost returns the acknowledged keys that are missing or have another value.
func (l *ledger) lost(t *testing.T) (lost []string) {
	for keys := range slices.Chunk(l.acknowledged(), 10000) {
		var values *redis.SliceCmd
		eventually(t, func() error {
			_, err := l.client.Pipelined(t.Context(), func(p redis.Pipeliner) error {
				// After a write, a connection to a replica reads all earlier writes too.
				p.Incr(t.Context(), "audits")
				values = p.MGet(t.Context(), keys...)
				return nil
			})
			return err
		})
		for i, value := range values.Val() {
			if value != keys[i] {
				lost = append(lost, keys[i])
			}
		}
	}
	return lost
}

// audit checks that writes are being acknowledged and that none is lost. It returns the errors since the last audit.
func (l *ledger) audit(t *testing.T) []error {
	t.Helper()
	before := len(l.acknowledged())
	eventually(t, func() error {
		if n := len(l.acknowledged()) - before; n < 50 {
			return fmt.Errorf("only %d more writes were acknowledged", n)
		}
		return nil
	})
	if lost := l.lost(t); len(lost) > 0 {
		t.Fatalf("%d acknowledged writes are lost, such as %s", len(lost), lost[0])
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	t.Logf("%d writes acknowledged so far; %d errors and a slowest write of %.2fs since the last audit", len(l.acked), len(l.errs), l.slowest.Seconds())
	errs := l.errs
	l.errs, l.slowest = nil, 0
	return errs
}
