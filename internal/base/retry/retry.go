// Package retry provides the exponential backoff of Atoll's retry loops, and the ticker of its periodic loops. It
// follows the fake clock of testing/synctest.
//
// The caller owns the loop, because loops differ in which errors they retry and in what resets the delay:
//
//	backoff := retry.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}
//	for attempt() != nil && backoff.Wait(ctx) {
//	}
package retry

import (
	"context"
	"iter"
	"sync"
	"time"
)

// Backoff yields delays that start at Min and double up to Max. The bounds may be changed between calls. A Backoff is
// not safe for concurrent use.
type Backoff struct {
	Min, Max time.Duration

	last time.Duration // the previous delay; 0 before the first
}

// Next returns the next delay and advances the backoff.
func (b *Backoff) Next() time.Duration {
	b.last = b.Peek()
	return b.last
}

// Peek returns the next delay without advancing the backoff.
func (b *Backoff) Peek() time.Duration { return min(max(2*b.last, b.Min), b.Max) }

// Reset makes Min the next delay.
func (b *Backoff) Reset() { b.last = 0 }

// Wait sleeps for the next delay. It returns false if ctx ends first.
func (b *Backoff) Wait(ctx context.Context) bool { return Sleep(ctx, b.Next()) }

// Ticks yields once per interval until ctx ends. Like a time.Ticker, it drops ticks if the loop body is slow.
func Ticks(ctx context.Context, interval time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case now := <-ticker.C:
				if !yield(now) {
					return
				}
			}
		}
	}
}

// Every calls f once per interval on a new goroutine, until ctx ends or stop is called. stop waits for a running call.
func Every(ctx context.Context, interval time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for range Ticks(ctx, interval) {
			f()
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
