package mtls

import (
	"errors"
	"net"
	"sync"
	"time"
)

// Limits on connections without a client certificate. They only need to call Enroll, which takes a few messages of a
// few hundred bytes. Their data is read into memory before any check, so the limits are low.
const (
	anonymousConnsMax = 64       // open at the same time
	anonymousBytesMax = 64 << 10 // received per connection
	anonymousTimeout  = 30 * time.Second
)

var errTooManyAnonymous = errors.New("too many connections without a certificate")

// anonymousConns counts the connections without a certificate.
type anonymousConns struct {
	mu   sync.Mutex
	open int
}

// admit wraps a connection without a certificate to limit its bytes and its lifetime. It fails if too many such
// connections are open.
func (g *anonymousConns) admit(conn net.Conn) (net.Conn, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open == anonymousConnsMax {
		return nil, errTooManyAnonymous
	}
	g.open++
	c := &anonymousConn{Conn: conn, left: anonymousBytesMax}
	c.leave = sync.OnceFunc(func() {
		g.mu.Lock()
		g.open--
		g.mu.Unlock()
	})
	c.timer = time.AfterFunc(anonymousTimeout, func() { _ = c.Close() })
	return c, nil
}

// anonymousConn is a connection without a certificate.
type anonymousConn struct {
	net.Conn
	left  int // Bytes that may still be read. Only the reading goroutine uses it.
	leave func()
	timer *time.Timer
}

// Read implements net.Conn.
func (c *anonymousConn) Read(b []byte) (int, error) {
	if c.left <= 0 {
		return 0, errors.Join(errors.New("a connection without a certificate has exceeded its byte limit"), c.Close())
	}
	n, err := c.Conn.Read(b[:min(len(b), c.left)])
	c.left -= n
	return n, err
}

// Close implements net.Conn.
func (c *anonymousConn) Close() error {
	c.timer.Stop()
	c.leave()
	return c.Conn.Close()
}
