package deploy

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

const ledgerWriters = 4

// ledger writes new keys on several connections, and records which writes were acknowledged.
type ledger struct {
	t      *testing.T
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu     sync.Mutex
	keys   []string
	counts [ledgerWriters]int
	// Since the last reset: the longest time from a write's first attempt to its acknowledgement, and the errors that
	// the client's own retries didn't hide.
	pause time.Duration
	errs  []error
}

func startLedger(t *testing.T, client *redis.Client) *ledger {
	ctx, cancel := context.WithCancel(t.Context())
	l := &ledger{t: t, cancel: cancel}
	t.Cleanup(func() { l.stop() })
	for writer := range ledgerWriters {
		l.wg.Go(func() { l.write(ctx, client, writer) })
	}
	return l
}

// write repeats each write until it is acknowledged.
func (l *ledger) write(ctx context.Context, client *redis.Client, writer int) {
	for began := time.Now(); ; {
		key := fmt.Sprintf("key-%d-%d", writer, l.counts[writer])
		err := client.Set(ctx, key, "v", 0).Err()
		if ctx.Err() != nil {
			return
		}
		l.mu.Lock()
		if err == nil {
			l.keys, l.pause = append(l.keys, key), max(l.pause, time.Since(began))
			l.counts[writer]++
		} else {
			l.errs = append(l.errs, err)
		}
		l.mu.Unlock()
		if time.Sleep(10 * time.Millisecond); err == nil {
			began = time.Now()
		}
	}
}

// advance waits until every writer has had a write acknowledged that began after the call.
func (l *ledger) advance() {
	l.t.Helper()
	l.mu.Lock()
	before := l.counts
	l.mu.Unlock()
	cluster.WaitFor(l.t, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		for writer, n := range l.counts {
			if n < before[writer]+2 {
				return false
			}
		}
		return true
	})
}

// reset returns the longest pause and the errors since its last call.
func (l *ledger) reset() (pause time.Duration, errs []error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	pause, errs, l.pause, l.errs = l.pause, l.errs, 0, nil
	return pause, errs
}

// stop ends the writes, and returns the keys whose writes were acknowledged.
func (l *ledger) stop() []string {
	l.cancel()
	l.wg.Wait()
	return l.keys
}
