//go:build !linux

package resp

import (
	"context"
	"errors"
	"runtime"
	"time"
)

// Without epoll there are no event loops, and every connection has its own goroutine.
type (
	loop          struct{}
	loopTenant    struct{}
	barrierMember struct{}
)

func newLoops(*Server) []*loop { return nil }

func closeLoops([]*loop) {}

// Yield lets other goroutines run.
func (*Server) Yield() { runtime.Gosched() }

func (c *conn) park() bool { return false }

func (*loop) post(*conn) {}

func (c *conn) readParked([]byte) (int, error) { return 0, errors.ErrUnsupported }

func (c *conn) shutdownParked() {}

// gone reports whether the client has disconnected. It is always false on this platform, so a delayed command keeps
// waiting.
func (c *conn) gone() bool { return false }

// publishBarrier never waits on this platform, so a PUBLISH may overtake another connection's SUBSCRIBE.
func (c *conn) publishBarrier() func(context.Context) { return nil }

func (*barrierMember) setMarked(bool) {}

func (*barrierMember) executed() {}

func (c *conn) joinBarrier(uint64) {}

func (c *conn) leaveBarrier() {}

func (s *Server) openNamespace() uint64 { return 0 }

func (s *Server) sweepBarriers(bool) {}

// control never calls its argument on this platform. A connection that is evicted to free memory therefore gets no
// error reply.
func (c *conn) control(func(fd int)) {}

// vanished reports whether the client's host has stopped responding. It is always false on this platform, where TCP's
// own timeout eventually closes such a connection.
func (c *conn) vanished(time.Duration) bool { return false }

// unread reports whether the socket has unread input. This platform can't tell, so it assumes that the client keeps
// sending.
func (c *conn) unread() bool { return true }
