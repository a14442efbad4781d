package resp

import (
	"time"

	"golang.org/x/sys/unix"
)

// peerClosed reports whether the client has closed its side. It may be called from any goroutine.
func (c *conn) peerClosed() (gone bool) {
	if c.stream != nil {
		return c.stream.InputContext().Err() != nil
	}
	c.withFD(func(fd int) { gone = hungUp(uintptr(fd)) })
	return gone
}

// withFD calls f with the socket's descriptor, unless the connection is closed. It may be called from any goroutine.
func (c *conn) withFD(f func(fd int)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fd > 0 {
		f(c.fd)
		return
	}
	if raw := rawConn(c.raw); raw != nil && !c.ended {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) }) // An error means that the connection is closed.
	}
}

// peerUnresponsive reports whether the client's host has acknowledged nothing for d, despite at least two retransmissions or
// zero-window probes. A live host answers the probes even while its program doesn't read. TCP_USER_TIMEOUT can't be
// used, because it would close such slow connections too.
func (c *conn) peerUnresponsive(d time.Duration) (yes bool) {
	c.withFD(func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		yes = err == nil && time.Duration(info.Last_ack_recv)*time.Millisecond >= d && max(info.Retransmits, info.Probes) >= 2
	})
	return yes
}

// hasUnreadInput reports whether the socket has unread input.
func (c *conn) hasUnreadInput() (yes bool) {
	if c.stream != nil {
		return c.stream.BufferBytes() > 0
	}
	c.withFD(func(fd int) {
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
