package replication

import (
	"context"
	"sync"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// stopNotice says whether the process is about to end.
type stopNotice struct {
	mu       sync.Mutex
	stopping bool
	done     chan struct{} // closed once it is; nil while nobody waits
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
		return nil // it has been told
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

// Leave has another node lead before this one stops: the metadata leader attends this process, and sees to it. It returns once that is so, at once where
// this node doesn't lead or is alone, and with the context's error where nobody takes over.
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
		case <-time.After(leaderTick): // the role follows the view a moment later
		}
	}
}
