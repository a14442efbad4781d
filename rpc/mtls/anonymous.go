package mtls

import (
	"errors"
	"net"
	"sync"
	"time"
)

// What a connection without a certificate may do: Enroll takes a few messages of a few hundred bytes. Whatever else it
// sends is read into memory before anybody looks at it, so it has to be little.
const (
	anonymousConnsMax = 64       // at once
	anonymousBytesMax = 64 << 10 // that one may send
	anonymousTimeout  = 30 * time.Second
)

var errTooManyAnonymous = errors.New("too many connections without a certificate")

// anonymousConns counts the connections without a certificate.
type anonymousConns struct {
	mu   sync.Mutex
	open int
}

// admit bounds a connection without a certificate, in bytes and in time; it is an error when there are too many.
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
	left  int // bytes; of the reader alone
	leave func()
	timer *time.Timer
}

// Read implements net.Conn.
func (c *anonymousConn) Read(b []byte) (int, error) {
	if c.left <= 0 {
		return 0, errors.Join(errors.New("a connection without a certificate has sent too much"), c.Close())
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
