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
	wait    atomic.Pointer[activeWait]         // Set during a wait.
	cancel  atomic.Pointer[context.CancelFunc] // Cancels the context of the current withTimeout.

	longQuery    atomic.Bool // A search command has run for longer than briefWait.
	awaitsShards atomic.Bool // See Session.AwaitsShards.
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
	if w := s.conn.wait.Load(); w != nil {
		w.cancel(errClientGone)
	}
	if w := s.block.waiter.Load(); w != nil {
		w.Unblock(noRefusal)
	}
	s.InterruptWaits()
}

// InterruptWaits ends the session's current wait, if any, and makes all later waits return at once. Waits that are part of
// ordinary work, such as for eviction, end within a second. Any goroutine may call it.
func (s *Session) InterruptWaits() {
	s.conn.hurried.Store(true)
	if w := s.conn.wait.Load(); w != nil && w.long.Load() {
		w.cancel(errShutdown)
	}
	if s.Suspension.Wake != nil && s.block.waiter.Load() != nil {
		s.Suspension.Wake()
	}
}

// Waiting reports whether one of the session's commands is waiting for an event or a timer. A wait that is part of
// ordinary work only counts after a second, and so does a search command, which is pointless once its client has gone.
// Any goroutine may call it.
func (s *Session) Waiting() bool {
	w := s.conn.wait.Load()
	return w != nil && w.long.Load() || s.block.waiter.Load() != nil || s.conn.longQuery.Load()
}

const noDeadline = time.Duration(math.MaxInt64)

// withTimeout returns the context for a call to another node. It ends with ctx, when the session is closed, or after d
// unless d is noDeadline. The caller must call the returned function when the call has returned.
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

// sleep pauses a command for d. It returns earlier if InterruptWaits or Close is called, or if ctx ends. It sends no replies.
func (c *connState) sleep(ctx context.Context, d time.Duration) {
	w := c.beginWait(ctx, proceed)
	_ = c.endWait(w, sleep(w.ctx, d, nil, nil))
}

// dropIfGone discards the waiting command if its client has disconnected or ctx has ended.
func (c *connState) dropIfGone(ctx context.Context) {
	if c.closed.Load() || ctx.Err() != nil {
		c.drop = true
	}
}
