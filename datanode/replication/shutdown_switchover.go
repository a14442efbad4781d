package replication

import (
	"context"
	"sync"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// stopNotice signals that the process is about to shut down.
type stopNotice struct {
	mu       sync.Mutex
	stopping bool
	done     chan struct{} // Closed when stopping becomes true; nil while nothing waits.
}

func (l *stopNotice) begun() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stopping
}

func (l *stopNotice) changed() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopping {
		return nil // The state can't change again.
	}
	if l.done == nil {
		l.done = make(chan struct{})
	}
	return l.done
}

func (l *stopNotice) begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopping = true; l.done != nil {
		close(l.done)
		l.done = nil
	}
}

// Leave requests a switchover before this node shuts down. The metadata leader sees the request on the liveness stream,
// and appoints another primary. Leave returns once this node no longer leads. It returns at once if failover is off or
// no replica is in sync, and with the context's error if no replica takes over in time.
func (m *Member) Leave(ctx context.Context) error {
	m.stopping.begin()
	for {
		changed := m.cfg.Views.Changed()
		r, ok := group.RecordOf(m.placement().Group)
		if !ok || r.Failover == group.Off || len(r.InSync) < 2 || m.leader.Load() == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-time.After(leaderTick): // Poll as well, because the role changes a moment after the view.
		}
	}
}
