package position

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// ErrNewView means that the node has installed a view during a wait.
var ErrNewView = errors.New("the view has changed")

// Handle is a node's store, together with what its view says about the store's group.
type Handle interface {
	Store() *store.Store
	Group() *atollpb.Group
	Primary() bool
}

// Forwarded is the last write that this node has forwarded for a namespace, on any connection.
type Forwarded struct {
	at atomic.Pointer[Entry] // Nil once the write is known to be applied, and so nearly always on a primary.
}

// Record records a forwarded write. Replies arrive in any order, also across a failover.
func (f *Forwarded) Record(w Entry, g *atollpb.Group) {
	for {
		old, merged := f.at.Load(), w
		if old != nil {
			merged = old.MergeUnordered(w, g)
		}
		if f.at.CompareAndSwap(old, &merged) {
			return
		}
	}
}

// Last returns the recorded write, or nil. The caller must not change it.
func (f *Forwarded) Last() *Entry { return f.at.Load() }

// Restore gives a new Forwarded the result of another one's Last.
func (f *Forwarded) Restore(last *Entry) { f.at.Store(last) }

// Forget ends the waiting for write w, unless a later write has been forwarded.
func (f *Forwarded) Forget(w Entry) {
	if at := f.at.Load(); at != nil && *at == w {
		f.at.CompareAndSwap(at, nil)
	}
}

// Unapplied returns the write if this node has yet to apply it, and otherwise the zero position.
func (f *Forwarded) Unapplied(handle Handle) Entry {
	at := f.at.Load()
	if at == nil {
		return Entry{}
	}
	if w := *at; IsUnapplied(&w, handle) {
		return w
	}
	if at.Epoch <= handle.Group().GetEpoch() { // An older view can't judge the write for sessions that have a newer one.
		f.at.CompareAndSwap(at, nil)
	}
	return Entry{}
}

// IsUnapplied reports whether this node has yet to apply the write w, and resets w if not. There is no wait on the primary,
// which has every write of its history, or for a write that a failover has lost.
func IsUnapplied(w *Entry, handle Handle) bool {
	if w.Index == 0 {
		return false
	}
	g := handle.Group()
	w.Index = w.SurvivingIndex(g)
	leads := handle.Primary() && handle.Store().Role() != store.Replica // A new primary first applies the rest of its log.
	if leads || g.GetHistoryId() != w.History || Applied(handle.Store()).SurvivingIndex(g) >= w.Index {
		*w = Entry{}
	}
	return w.Index != 0
}

// WaitInView calls wait, and interrupts it when viewChanged is closed. The error is then ErrNewView.
func WaitInView(ctx context.Context, viewChanged <-chan struct{}, wait func(context.Context) error) error {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watcher.Go(func() {
		select {
		case <-viewChanged:
			cancel(ErrNewView)
		case <-ctx.Done():
		}
	})
	err := wait(ctx)
	if err != nil && errors.Is(context.Cause(ctx), ErrNewView) {
		return ErrNewView
	}
	return err
}
