package resp

import (
	"time"
)

// peerClosed reports whether the client has closed its side. It may be called from any goroutine.
func (c *conn) peerClosed() (gone bool) {
	if c.stream != nil {
		return c.stream.InputContext().Err() != nil
	}
	c.withFD(func(fd int) { gone = c.server.sockets.PeerClosed(fd) })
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
	if raw := c.server.sockets.RawConn(c.raw); raw != nil && !c.ended {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) }) // An error means that the connection is closed.
	}
}

// peerUnresponsive reports whether the client's host has acknowledged nothing for d, despite at least two retransmissions or
// zero-window probes. A live host answers the probes even while its program doesn't read. TCP_USER_TIMEOUT can't be
// used, because it would close such slow connections too.
func (c *conn) peerUnresponsive(d time.Duration) (yes bool) {
	c.withFD(func(fd int) { yes = c.server.sockets.PeerUnresponsive(fd, d) })
	return yes
}

// hasUnreadInput reports whether the socket has unread input.
func (c *conn) hasUnreadInput() (yes bool) {
	if c.stream != nil {
		return c.stream.BufferBytes() > 0
	}
	c.withFD(func(fd int) { yes = c.server.sockets.HasUnreadInput(fd) })
	return yes
}
