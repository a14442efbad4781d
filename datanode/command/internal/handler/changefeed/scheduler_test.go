package changefeed

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/bubbletest"
)

// Readers that always have work get a quarter of the time, and a namespace gains nothing by having more of them.
func TestSchedulerSharesTime(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const step, total = 10 * time.Millisecond, 8 * time.Second
		ctx, cancel := context.WithTimeout(t.Context(), total)
		defer cancel()
		s := newScheduler()
		var used [2]time.Duration
		var readers sync.WaitGroup
		for reader := range uint64(20) {
			namespace := min(reader, 1)
			readers.Go(func() {
				for ctx.Err() == nil {
					leave, err := s.enter(ctx, namespace)
					if err != nil {
						return
					}
					_ = s.step(ctx, func() error {
						time.Sleep(step)
						used[namespace] += step
						return nil
					})
					leave()
				}
			})
		}
		readers.Wait()
		for namespace, got := range used {
			if (got - total/8).Abs() > 10*step {
				t.Errorf("namespace %d has run for %v of %v", namespace, got, total)
			}
		}
		for namespace := range uint64(len(used)) {
			if slot, _ := s.calls.Request(namespace); !slot.Granted() {
				t.Errorf("a call of namespace %d hasn't left", namespace)
			}
		}
	})
}

// A step that has waited for a stalled disk doesn't stop all feeds for several times as long afterwards.
func TestSchedulerResumesAfterAStall(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := newScheduler()
		_ = s.step(t.Context(), func() error {
			time.Sleep(time.Minute)
			return nil
		})
		began := time.Now()
		_ = s.step(t.Context(), func() error { return nil })
		if waited := time.Since(began); waited < time.Second || waited > 2*time.Second {
			t.Errorf("the next step has waited for %v, want 1 to 2 s", waited)
		}
	})
}
