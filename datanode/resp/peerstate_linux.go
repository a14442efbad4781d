package resp

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// gone reports whether the peer has ended its side, from any goroutine. Nobody reads from a connection whose command
// waits, so only this tells that nobody waits for the reply.
func (c *conn) gone() (gone bool) {
	c.control(func(fd int) { gone = hungUp(uintptr(fd)) })
	return gone
}

// control calls f with the connection's descriptor, from any goroutine, unless the connection has ended.
func (c *conn) control(f func(fd int)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fd > 0 {
		f(c.fd)
		return
	}
	sc, ok := c.raw.(syscall.Conn)
	if !ok || c.ended {
		return
	}
	if raw, err := sc.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) }) // after an error the connection has ended
	}
}

// vanished reports whether the peer's host has been silent for d, although it was asked more than once to take or confirm something.
// One that is there confirms that it has no room, for as long as its program doesn't read: TCP_USER_TIMEOUT would end that, too.
func (c *conn) vanished(d time.Duration) (yes bool) {
	c.control(func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		yes = err == nil && time.Duration(info.Last_ack_recv)*time.Millisecond >= d && max(info.Retransmits, info.Probes) >= 2
	})
	return yes
}

// unread reports whether the peer has sent something that was not read.
func (c *conn) unread() (yes bool) {
	c.control(func(fd int) {
		n, err := unix.IoctlGetInt(fd, unix.TIOCINQ)
		yes = err == nil && n > 0
	})
	return yes
}

func hungUp(fd uintptr) bool {
	p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	n, err := unix.Poll(p, 0)
	return err == nil && n > 0 && p[0].Revents&(unix.POLLRDHUP|unix.POLLHUP|unix.POLLERR) != 0
}

// watchPeer ends the session as soon as the peer has ended its side, until end is called: what its command waits for must go
// to those that are still there.
func (c *conn) watchPeer() (end func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sc, ok := c.raw.(syscall.Conn)
	if !ok || c.ended || c.fd > 0 {
		return func() {}
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return func() {}
	}
	nc, done := c.raw, make(chan struct{})
	go func() {
		defer close(done)
		// Go's poller calls again whenever more has happened. An error is the end of the connection, or a deadline.
		if gone := false; raw.Read(func(fd uintptr) bool { gone = hungUp(fd); return gone }) == nil && gone {
			c.session.Close()
		}
	}()
	return func() {
		_ = nc.SetReadDeadline(time.Unix(1, 0))
		<-done
		c.mu.Lock()
		defer c.mu.Unlock()
		if !c.server.draining.Load() && !c.shrinkRequested.Load() { // else somebody has set it, too
			_ = nc.SetReadDeadline(time.Time{})
		}
	}
}
