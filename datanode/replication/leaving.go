package replication

import (
	"context"
	"sync"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// leaving says whether the process is about to end.
type leaving struct {
	mu  sync.Mutex
	yes bool
	c   chan struct{} // closed once it is; nil while nobody waits
}

func (l *leaving) is() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.yes
}

func (l *leaving) changed() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.yes {
		return nil // it has been told
	}
	if l.c == nil {
		l.c = make(chan struct{})
	}
	return l.c
}

func (l *leaving) begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.yes = true; l.c != nil {
		close(l.c)
		l.c = nil
	}
}

// Leave has another node lead before this one stops: the metadata leader attends this process, and sees to it. It returns once that is so, at once where
// this node doesn't lead or is alone, and with the context's error where nobody takes over.
func (m *Member) Leave(ctx context.Context) error {
	m.leaving.begin()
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
