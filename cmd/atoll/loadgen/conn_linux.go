package loadgen

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/respclient"
	"golang.org/x/sys/unix"
)

// conn is one connection, with a socket that never blocks.
type conn struct {
	fd      int
	number  int32  // Identifies the connection in epoll events.
	out     []byte // The encoded pipeline; out[written:] is not sent yet.
	written int
	in      []byte // received and not parsed
	waiting int    // replies that are still to come
	batch   int    // number of commands in the pipeline
	sent    time.Duration
	blocked bool // the socket's send buffer is full
}

// setupTimeout is the timeout for connecting, and for each setup command before the load starts.
const setupTimeout = 10 * time.Second

// open connects and authenticates.
func (l *Load) open(ctx context.Context) (net.Conn, error) {
	network := "tcp"
	if strings.Contains(l.Addr, "/") {
		network = "unix"
	}
	d := net.Dialer{Timeout: setupTimeout}
	nc, err := d.DialContext(ctx, network, l.Addr)
	if err != nil || l.Token == "" {
		return nc, err
	}
	reply, err := call(ctx, nc, "AUTH", l.Token)
	if err == nil && !strings.HasPrefix(reply, "+") {
		err = errors.New(strings.TrimSpace(reply[1:]))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("authenticate: %w", err), nc.Close())
	}
	return nc, nil
}

// dial opens a connection, and takes the socket out of Go's poller.
func dial(ctx context.Context, l *Load) (*conn, error) {
	nc, err := l.open(ctx)
	if err != nil {
		return nil, err
	}
	defer nc.Close() // The duplicated descriptor stays open.
	file, err := nc.(interface{ File() (*os.File, error) }).File()
	if err != nil {
		return nil, fmt.Errorf("duplicate the socket: %w", err)
	}
	defer file.Close()
	fd, err := unix.FcntlInt(file.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("duplicate the socket: %w", err)
	}
	return &conn{fd: fd, in: make([]byte, 0, 16<<10)}, unix.SetNonblock(fd, true)
}

// call sends one command and waits for its reply, until the context ends or setupTimeout expires.
func call(ctx context.Context, nc net.Conn, args ...string) (string, error) {
	defer context.AfterFunc(ctx, func() { _ = nc.SetDeadline(time.Unix(1, 0)) })()
	if err := nc.SetDeadline(time.Now().Add(setupTimeout)); err != nil {
		return "", err
	}
	if _, err := nc.Write(respclient.AppendCommand(nil, args...)); err != nil {
		return "", err
	}
	var in []byte
	for {
		n := respclient.Length(in, replyMax)
		if n < 0 {
			return "", fmt.Errorf("read a reply: unknown type %q", in[0])
		}
		if n > 0 {
			return string(in[:n]), nil
		}
		buf := make([]byte, 16<<10)
		n, err := nc.Read(buf)
		if err != nil {
			return "", errors.Join(err, ctx.Err())
		}
		in = append(in, buf[:n]...)
	}
}

// flush writes as much pending output as the socket accepts, and reports whether all of it is written.
func (c *conn) flush() (bool, error) {
	for c.written < len(c.out) {
		n, err := unix.Write(c.fd, c.out[c.written:])
		switch err {
		case nil:
			c.written += n
		case unix.EAGAIN:
			return false, nil
		case unix.EINTR:
		default:
			return false, fmt.Errorf("write: %w", err)
		}
	}
	c.written = 0
	c.out = c.out[:0]
	return true, nil
}

// receive reads from the socket once, and reports whether all replies to the pipeline have arrived.
func (c *conn) receive(r *Result) (bool, error) {
	if len(c.in) == cap(c.in) {
		c.in = append(make([]byte, 0, 2*cap(c.in)), c.in...)
	}
	free := c.in[len(c.in):cap(c.in)]
	n, err := unix.Read(c.fd, free)
	switch {
	case err == unix.EAGAIN || err == unix.EINTR:
		return false, nil
	case err != nil:
		return false, fmt.Errorf("read: %w", err)
	case n == 0:
		return false, ErrClosed
	}
	c.in = c.in[:len(c.in)+n]
	at := 0
	for c.waiting > 0 {
		n := respclient.Length(c.in[at:], replyMax)
		if n == 0 {
			break
		}
		if n < 0 {
			return false, fmt.Errorf("read a reply: unknown type %q", c.in[at])
		}
		if c.in[at] == '-' {
			r.Errors++
			if r.Error == "" {
				r.Error = string(bytes.TrimSpace(c.in[at+1 : at+n]))
			}
		}
		c.waiting--
		at += n
	}
	c.in = append(c.in[:0], c.in[at:]...)
	return c.waiting == 0 && c.batch > 0, nil
}

// replyMax bounds the bytes of a bulk string and the values of an aggregate in a reply.
const replyMax = 1 << 30
