//go:build !linux

package resp

import (
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/atolldb/atoll/datanode/internal/forwarding/handoff"
)

// Without epoll there are no event loops, and every connection has its own goroutine.
type (
	loop          struct{}
	loopTenant    struct{}
	barrierMember struct{}
	proxyLoop     struct{}
	proxyLoops    struct{}
)

const hasLoops = false

func newLoops(*Server) []*loop { return nil }

func closeLoops([]*loop) {}

func (*proxyLoops) pick(*Server) *proxyLoop { return nil }

func (*proxyLoops) close() {}

func (*proxyLoop) inputCopier(*conn, *handoff.Link, []byte) loopCopier { return copyNothing }

func (*proxyLoop) replyCopier(*conn, *handoff.Link, []byte) loopCopier { return copyNothing }

// Yield lets other goroutines run.
func (*Server) Yield() { runtime.Gosched() }

// SendReplicated does nothing, because each connection's goroutine waits for its own replies.
func (*Server) SendReplicated() (awaited bool) { return false }

func (c *conn) moveToEventLoop() bool { return false }

func (*loop) postEvent(*conn) {}

func (*loop) postWake(*conn) {}

func (c *conn) readInLoop([]byte) (int, error) { return 0, errors.ErrUnsupported }

func (c *conn) shutdownInLoop() {}

// peerClosed reports whether the client has disconnected. It is always false on this platform, so a delayed command keeps
// waiting.
func (c *conn) peerClosed() bool { return false }

// publishBarrierWaitFunc never waits on this platform, so a PUBLISH may overtake another connection's SUBSCRIBE.
func (c *conn) publishBarrierWaitFunc() func(context.Context) { return nil }

func (*barrierMember) setMayHaveSubscribe(bool) {}

func (*barrierMember) markPipelineChecked() {}

func (c *conn) joinBarrier(uint64) {}

func (c *conn) leaveBarrier() {}

func (s *Server) tokenlessNamespace() uint64 { return 0 }

func (s *Server) sweepBarriers(bool) {}

// withFD never calls its argument on this platform. A connection that is evicted to free memory therefore gets no
// error reply.
func (c *conn) withFD(func(fd int)) {}

// peerUnresponsive reports whether the client's host has stopped responding. It is always false on this platform, where TCP's
// own timeout eventually closes such a connection.
func (c *conn) peerUnresponsive(time.Duration) bool { return false }

// hasUnreadInput reports whether the socket has unread input. This platform can't tell, so it assumes that the client keeps
// sending.
func (c *conn) hasUnreadInput() bool { return true }

// schedYield does nothing on this platform.
func schedYield() {}
