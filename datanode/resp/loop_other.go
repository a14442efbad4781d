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

// gone always returns false here, so a blocked command doesn't notice that its client has disconnected.
func (c *conn) gone() bool { return false }

// publishBarrier never waits here, so a PUBLISH may overtake another connection's SUBSCRIBE.
func (c *conn) publishBarrier() func(context.Context) { return nil }

func (*barrierMember) setMarked(bool) {}

func (*barrierMember) executed() {}

func (c *conn) joinBarrier(uint64) {}

func (c *conn) leaveBarrier() {}

func (s *Server) openNamespace() uint64 { return 0 }

func (s *Server) sweepBarriers(bool) {}

// control never calls its argument here, so an evicted connection is closed without an error reply.
func (c *conn) control(func(fd int)) {}

// vanished always returns false here. TCP's own timeout eventually closes such a connection.
func (c *conn) vanished(time.Duration) bool { return false }

// unread can't ask the kernel here, and assumes that the client keeps sending.
func (c *conn) unread() bool { return true }

// watchPeer does nothing here: see gone.
func (c *conn) watchPeer() func() { return func() {} }
