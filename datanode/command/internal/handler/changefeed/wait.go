package changefeed

import (
	"context"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/store"
)

// waiter is a blocked reader.
type waiter struct {
	outdated func() bool
	wake     chan struct{} // Closed when outdated has returned true.
}

// waiters is the set of a node's blocked readers.
type waiters struct {
	mu  sync.Mutex
	all map[*waiter]struct{}
}

func (s *waiters) add(w *waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = make(map[*waiter]struct{})
	}
	s.all[w] = struct{}{}
}

func (s *waiters) remove(w *waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, w)
}

// WakeOutdated ends the calls of Await whose Source.Outdated is true. The node calls it for each new view, and about once a second.
func (f *Feed) WakeOutdated() {
	f.waiters.mu.Lock()
	defer f.waiters.mu.Unlock()
	for w := range f.waiters.all {
		if w.outdated() {
			delete(f.waiters.all, w)
			close(w.wake)
		}
	}
}

// Await waits after an idle page until the shard may have a change, src is no longer valid, or the timeout has passed. The error is
// that of ctx. In each case Await advances the page's cursor over what the neighbours have written meanwhile, because the log may
// no longer reach back to the old one.
func (f *Feed) Await(ctx context.Context, src *Source, page *Page, timeout time.Duration) error {
	watch := src.Store.Namespace(src.Shard).WatchChanges(page.at.Index)
	if watch == nil {
		return ctx.Err()
	}
	w := &waiter{outdated: src.Outdated, wake: make(chan struct{})}
	f.waiters.add(w)
	defer f.waiters.remove(w)
	role, roleChanged := src.Store.WatchRole()
	if role != src.Role || src.Outdated() {
		return ctx.Err()
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-watch.Changed():
	case <-watch.StoreDone():
	case <-roleChanged:
	case <-w.wake:
	case <-timer.C:
	case <-ctx.Done():
	}
	src.Meter.Measure(func() { f.skipUnchanged(src, page, watch) })
	return ctx.Err()
}

// skipUnchanged moves the page's cursor to the last committed entry before the watched one. If the log can't be read, it leaves the
// cursor as it is, and the next call reports the reason.
func (f *Feed) skipUnchanged(src *Source, page *Page, watch *store.ChangeWatch) {
	index := watch.UnchangedThrough()
	if !isCommitted(src.Store, index) {
		index = min(index, src.Store.Log().Committed())
	}
	now := *src
	now.Applied = src.Store.Applied() // The entry may belong to a later epoch.
	if index <= page.at.Index || now.Applied.History != src.Applied.History {
		return
	}
	sum, err := f.checksums.of(src.Store.Log(), index)
	if err != nil {
		return
	}
	at := position{Index: index, Sum: sum, Issuer: page.at.Issuer}
	if text, err := now.sealCursor(at); err == nil {
		page.at = at
		page.Cursor = text
	}
}
