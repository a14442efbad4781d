package loadgen

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/redis/respclient"
	"golang.org/x/sys/unix"
)

// conn is one connection, with a socket that never blocks.
type conn struct {
	socket
	tls     *tls.Conn // Encrypts into socket, and decrypts from it; nil without TLS.
	number  int32     // Identifies the connection in epoll events.
	in      []byte    // received and not parsed
	blocked bool      // the socket's send buffer is full

	tenant     *tenant
	consumer   bool // It waits for jobs or messages, and sends no operations.
	waiting    int  // replies that are still to come; 0 while a consumer waits for a job
	operations int  // operations of the pipeline that are complete with its last reply
	sent       time.Duration
	followUp   commands // sent when all replies have arrived

	active []operation // The operations of a template that are under way.
	trip   int         // The index of their current round trip.
}

// socket is the transport below TLS. It is a connection of Go's poller during the handshake and the setup commands. After detach it is
// a bare descriptor: Write only buffers, and Read fails with EAGAIN, which crypto/tls treats as temporary.
type socket struct {
	net.Conn
	detached bool
	fd       int
	out      []byte // out[written:] is not sent yet.
	written  int
	drained  bool // Another read would only return EAGAIN.
}

func (s *socket) Write(b []byte) (int, error) {
	if !s.detached {
		return s.Conn.Write(b)
	}
	s.out = append(s.out, b...)
	return len(b), nil
}

func (s *socket) Read(b []byte) (int, error) {
	if !s.detached {
		return s.Conn.Read(b)
	}
	if s.drained {
		return 0, unix.EAGAIN
	}
	n, err := unix.Read(s.fd, b)
	if n == 0 && err == nil {
		err = io.EOF
	}
	s.drained = n < len(b)
	return max(n, 0), err
}

// detach takes the socket out of Go's poller.
func (s *socket) detach() error {
	defer s.Close() // The duplicated descriptor stays open.
	file, err := s.Conn.(interface{ File() (*os.File, error) }).File()
	if err != nil {
		return fmt.Errorf("duplicate the socket: %w", err)
	}
	defer file.Close()
	if s.fd, err = unix.FcntlInt(file.Fd(), unix.F_DUPFD_CLOEXEC, 0); err != nil {
		return fmt.Errorf("duplicate the socket: %w", err)
	}
	s.detached = true
	return unix.SetNonblock(s.fd, true)
}

// setupTimeout is the timeout for connecting, and for each setup command before the load starts.
const setupTimeout = 10 * time.Second

// open connects, authenticates with the token of a namespace, and sends setup commands.
func (l *Load) open(ctx context.Context, namespace int, setup ...[]string) (*conn, error) {
	network := "tcp"
	if strings.Contains(l.Addr, "/") {
		network = "unix"
	}
	d := net.Dialer{Timeout: setupTimeout}
	nc, err := d.DialContext(ctx, network, l.Addr)
	if err != nil {
		return nil, err
	}
	c := &conn{socket: socket{Conn: nc}, in: make([]byte, 0, 16<<10)}
	if err := l.prepare(ctx, c, namespace, setup); err != nil {
		_ = nc.Close()
		return nil, err
	}
	return c, nil
}

// prepare makes the TLS handshake, and sends AUTH and the setup commands.
func (l *Load) prepare(ctx context.Context, c *conn, namespace int, setup [][]string) error {
	if l.TLS != nil {
		config := l.TLS.Clone()
		host, _, _ := net.SplitHostPort(l.Addr)
		config.ServerName = cmp.Or(config.ServerName, host, "localhost")
		c.tls = tls.Client(&c.socket, config)
		handshake, cancel := context.WithTimeout(ctx, setupTimeout)
		defer cancel()
		if err := c.tls.HandshakeContext(handshake); err != nil {
			return fmt.Errorf("TLS handshake: %w", err)
		}
	}
	token, authenticate := l.Token, "authenticate"
	if len(l.Tokens) > 0 {
		token, authenticate = l.Tokens[namespace], fmt.Sprint("authenticate with token ", namespace+1)
	}
	if token != "" {
		setup = append([][]string{{"AUTH", token}}, setup...)
	}
	for _, args := range setup {
		reply, err := call(ctx, c.stream(), args...)
		if err == nil && reply[0] == '-' {
			err = errors.New(strings.TrimSpace(reply[1:]))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", strings.Replace(args[0], "AUTH", authenticate, 1), err)
		}
	}
	return nil
}

// stream returns the layer that carries RESP.
func (c *conn) stream() net.Conn {
	if c.tls != nil {
		return c.tls
	}
	return &c.socket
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
		buf := make([]byte, 1<<10)
		n, err := nc.Read(buf)
		if err != nil {
			return "", errors.Join(err, ctx.Err())
		}
		in = append(in, buf[:n]...)
	}
}

// encrypt replaces the commands in c.out[from:] by their TLS records, if the connection has TLS. It uses and returns scratch.
func (c *conn) encrypt(from int, scratch []byte) ([]byte, error) {
	if c.tls == nil {
		return scratch, nil
	}
	scratch, c.out = append(scratch[:0], c.out[from:]...), c.out[:from]
	_, err := c.tls.Write(scratch)
	return scratch, err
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

// receive appends to c.in what has arrived. It reads until the socket is drained, since epoll knows nothing of the bytes that
// crypto/tls has buffered.
func (c *conn) receive() error {
	c.drained = false
	for stream := c.stream(); ; {
		if len(c.in) == cap(c.in) {
			c.in = append(make([]byte, 0, 2*cap(c.in)), c.in...)
		}
		n, err := stream.Read(c.in[len(c.in):cap(c.in)])
		c.in = c.in[:len(c.in)+n]
		switch {
		case err == nil:
		case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EINTR):
			return nil
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return ErrClosed
		default:
			return fmt.Errorf("read: %w", err)
		}
	}
}

// replyMax bounds the bytes of a bulk string and the values of an aggregate in a reply.
const replyMax = 1 << 30
