package changefeed

import (
	"context"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/retry"
)

const (
	// timeShare means that steps run for a quarter of the time. Waits for the disk count too.
	timeShare = 4
	// idleCreditMax is the longest idle time whose share later steps may still use.
	idleCreditMax = 200 * time.Millisecond
	// pauseMax bounds the pause after one step, which may have waited for a stalled disk.
	pauseMax = 1500 * time.Millisecond
)

// scheduler runs the steps of all readers one at a time. It admits one call of each namespace, so namespaces take turns however
// many connections they have, and each has at most one unfinished page in memory.
type scheduler struct {
	running semaphore
	readyAt time.Time // When the next step may begin. Guarded by running.

	mu     sync.Mutex
	queues map[uint64]*queue // The namespaces that have calls.
}

type queue struct {
	admitted semaphore
	calls    int // Guarded by scheduler.mu.
}

func newScheduler() *scheduler {
	return &scheduler{running: make(semaphore, 1), queues: make(map[uint64]*queue)}
}

// enter waits until the namespace's earlier calls have left.
func (s *scheduler) enter(ctx context.Context, namespace uint64) (leave func(), err error) {
	admitted := s.countCalls(namespace, 1)
	if err := admitted.acquire(ctx); err != nil {
		s.countCalls(namespace, -1)
		return nil, err
	}
	return func() {
		admitted.release()
		s.countCalls(namespace, -1)
	}, nil
}

// countCalls changes the number of a namespace's calls, and returns their semaphore.
func (s *scheduler) countCalls(namespace uint64, delta int) semaphore {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.queues[namespace]
	if q == nil {
		q = &queue{admitted: make(semaphore, 1)}
		s.queues[namespace] = q
	}
	q.calls += delta
	if q.calls == 0 {
		delete(s.queues, namespace)
	}
	return q.admitted
}

// step calls work when it is the caller's turn, and returns its error or that of ctx.
func (s *scheduler) step(ctx context.Context, work func() error) error {
	if err := s.running.acquire(ctx); err != nil {
		return err
	}
	defer s.running.release()
	if pause := time.Until(s.readyAt); pause > 0 && !retry.Sleep(ctx, pause) {
		return ctx.Err()
	}
	began := time.Now()
	if began.Sub(s.readyAt) > idleCreditMax {
		s.readyAt = began.Add(-idleCreditMax)
	}
	err := work()
	took := time.Since(began)
	s.readyAt = s.readyAt.Add(took + min((timeShare-1)*took, pauseMax))
	return err
}

// semaphore serves its waiters in the order of their arrival.
type semaphore chan struct{}

func (s semaphore) acquire(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s semaphore) release() { <-s }
