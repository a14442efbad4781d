package cluster

import (
	"sync"
	"sync/atomic"
	"testing"
)

// SteadyLoad is a set of background clients, none of which may see an error.
type SteadyLoad struct {
	T       *testing.T
	running sync.WaitGroup
	stopped atomic.Bool
	rounds  []*atomic.Int64 // The completed steps of each client.
}

// Repeat starts a client that calls step with 1, 2, 3 and so on.
func (l *SteadyLoad) Repeat(what string, step func(n int64) error) {
	rounds := new(atomic.Int64)
	l.rounds = append(l.rounds, rounds)
	l.running.Go(func() {
		for !l.stopped.Load() {
			if err := step(rounds.Load() + 1); err != nil {
				l.T.Errorf("%s: %v", what, err)
				return
			}
			rounds.Add(1)
			Pace()
		}
	})
}

// AwaitProgress waits until every client has completed ten more steps, or the test has failed.
func (l *SteadyLoad) AwaitProgress() {
	l.T.Helper()
	var before []int64
	for _, rounds := range l.rounds {
		before = append(before, rounds.Load())
	}
	for i, rounds := range l.rounds {
		WaitFor(l.T, func() bool { return rounds.Load() >= before[i]+10 || l.T.Failed() })
	}
}

// Stop waits until each client has finished its current step.
func (l *SteadyLoad) Stop() {
	l.stopped.Store(true)
	l.running.Wait()
}

// RepeatEach repeats each step in its own goroutine. When stop is called or the test ends, each step runs once more.
func RepeatEach(t *testing.T, steps ...func()) (stop func()) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	for _, step := range steps {
		running.Go(func() {
			for last := false; !last && !t.Failed(); {
				last = stopped.Load()
				step()
			}
		})
	}
	stop = func() {
		stopped.Store(true)
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}
