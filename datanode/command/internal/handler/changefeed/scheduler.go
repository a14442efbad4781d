package changefeed

import (
	"context"
	"time"

	"github.com/atolldb/atoll/internal/base/fairshare"
	"github.com/atolldb/atoll/internal/base/retry"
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
	calls   *fairshare.Pool[uint64]   // By namespace.
	running *fairshare.Pool[struct{}] // The admitted calls are all equal, so steps run in their order of arrival.
	readyAt time.Time                 // When the next step may begin. Guarded by running.
}

func newScheduler() *scheduler {
	return &scheduler{calls: fairshare.NewPool[uint64](fairshare.FeedCalls), running: fairshare.NewPool[struct{}](fairshare.FeedSteps)}
}

// enter waits until the namespace's earlier calls have left.
func (s *scheduler) enter(ctx context.Context, namespace uint64) (leave func(), err error) {
	slot, err := s.calls.Acquire(ctx, namespace)
	if err != nil {
		return nil, err
	}
	return slot.Release, nil
}

// step calls work when it is the caller's turn, and returns its error or that of ctx.
func (s *scheduler) step(ctx context.Context, work func() error) error {
	slot, err := s.running.Acquire(ctx, struct{}{})
	if err != nil {
		return err
	}
	defer slot.Release()
	if pause := time.Until(s.readyAt); pause > 0 && !retry.Sleep(ctx, pause) {
		return ctx.Err()
	}
	began := time.Now()
	if began.Sub(s.readyAt) > idleCreditMax {
		s.readyAt = began.Add(-idleCreditMax)
	}
	err = work()
	took := time.Since(began)
	s.readyAt = s.readyAt.Add(took + min((timeShare-1)*took, pauseMax))
	return err
}
