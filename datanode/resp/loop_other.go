//go:build !linux

package resp

import (
	"context"
	"errors"
	"runtime"
	"time"
)

// Without epoll every connection has a goroutine.
type (
	loop          struct{}
	loopTenant    struct{}
	barrierMember struct{}
)

func newLoops(*Server) []*loop { return nil }

func closeLoops([]*loop) {}

// Yield lets others have the processor.
func (*Server) Yield() { runtime.Gosched() }

func (c *conn) park() bool { return false }

func (*loop) post(*conn) {}

func (c *conn) readParked([]byte) (int, error) { return 0, errors.ErrUnsupported }

func (c *conn) shutdownParked() {}

// gone reports nothing: a command that waits without end ends with the node, or the connection.
func (c *conn) gone() bool { return false }

// publishBarrier keeps no order between a PUBLISH and others' SUBSCRIBE.
func (c *conn) publishBarrier() func(context.Context) { return nil }

func (*barrierMember) setMarked(bool) {}

func (*barrierMember) executed() {}

func (c *conn) joinBarrier(uint64) {}

func (c *conn) leaveBarrier() {}

func (s *Server) openNamespace() uint64 { return 0 }

func (s *Server) sweepBarriers(bool) {}

// control calls nothing: a connection that is cut ends without a word.
func (c *conn) control(func(fd int)) {}

// vanished reports nothing: TCP itself gives up at some time.
func (c *conn) vanished(time.Duration) bool { return false }

// unread takes a peer for one that sends on.
func (c *conn) unread() bool { return true }

// watchPeer watches nothing, for the same reason.
func (c *conn) watchPeer() func() { return func() {} }
