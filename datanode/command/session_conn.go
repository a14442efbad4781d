package command

import (
	"context"
	"math"
	"sync/atomic"
	"time"
)

// connState is the life cycle of a session's connection. It also lets other goroutines interrupt the session's waits.
type connState struct {
	closing bool   // The connection ends after the buffered replies were sent.
	drop    bool   // The connection ends without sending anything more.
	closer  func() // Closes the socket. Any goroutine may call it.
	closed  atomic.Bool
	hurried atomic.Bool                        // The session must not wait any more, for example because the node is stopping.
	wake    atomic.Pointer[chan struct{}]      // Closing the channel ends the current waitFor.
	cancel  atomic.Pointer[context.CancelFunc] // Cancels the context of the current withTimeout.
}

// Closing reports whether the connection must be closed. If drop is also true, its buffered replies must be discarded
// instead of being sent first.
func (s *Session) Closing() (closing, drop bool) { return s.conn.ending(), s.conn.drop }

// ending reports whether the session must execute no more commands.
func (c *connState) ending() bool { return c.closing || c.drop }

// Close closes the connection. A command that is executing runs to its end, but waits for other nodes are cancelled,
// and replies may be lost. Any goroutine may call it.
func (s *Session) Close() {
	if s.conn.closed.CompareAndSwap(false, true) && s.conn.closer != nil {
		s.conn.closer()
	}
	if cancel := s.conn.cancel.Load(); cancel != nil {
		(*cancel)()
	}
	s.InterruptWaits()
}

// InterruptWaits ends the session's current wait, if any, and makes all later waits return at once. Any goroutine may call it.
func (s *Session) InterruptWaits() {
	s.conn.hurried.Store(true)
	if w := s.conn.wake.Swap(nil); w != nil {
		close(*w)
	}
}

// Waiting reports whether one of the session's commands is waiting for an event or a timer. Any goroutine may call it.
func (s *Session) Waiting() bool { return s.conn.wake.Load() != nil }

const noDeadline = time.Duration(math.MaxInt64)

// withTimeout returns a context that ends with ctx, when the session is closed, or after d unless d is noDeadline. The
// caller must call the returned function when it has finished waiting.
func (c *connState) withTimeout(ctx context.Context, d time.Duration) (context.Context, func()) {
	var cancel context.CancelFunc
	if d == noDeadline {
		ctx, cancel = context.WithCancel(ctx)
	} else {
		ctx, cancel = context.WithTimeout(ctx, d)
	}
	c.cancel.Store(&cancel)
	if c.closed.Load() {
		cancel()
	}
	return ctx, func() {
		c.cancel.Store(nil)
		cancel()
	}
}

// waitFor waits for at most d. It returns earlier if either of the two channels is closed, if InterruptWaits or Close is called,
// or if ctx ends. The caller must hold no lock.
func (c *connState) waitFor(ctx context.Context, d time.Duration, changed, ended <-chan struct{}) {
	wake := make(chan struct{})
	c.wake.Store(&wake)
	defer c.wake.Store(nil)
	if c.hurried.Load() {
		return
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-changed:
	case <-ended:
	case <-wake:
	case <-ctx.Done():
	}
}

// sleep is waitFor without an event to wait for.
func (c *connState) sleep(ctx context.Context, d time.Duration) { c.waitFor(ctx, d, nil, nil) }

// dropIfGone discards the waiting command if its client has disconnected or ctx has ended.
func (c *connState) dropIfGone(ctx context.Context) {
	if c.closed.Load() || ctx.Err() != nil {
		c.drop = true
	}
}
