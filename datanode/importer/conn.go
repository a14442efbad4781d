package importer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"time"
)

// ReplyError is an error reply: its text, code first.
type ReplyError string

func (e ReplyError) Error() string { return string(e) }

// errReply is for a server that doesn't speak RESP.
var errReply = errors.New("the server sends what is no Redis reply")

// Conn speaks RESP2 with a server. It is for one goroutine that writes and one that reads.
type Conn struct {
	net.Conn
	R *bufio.Reader
	W *bufio.Writer

	watchdog *watchdog
}

// connBuffer is large, since values are copied through it.
const connBuffer = 256 << 10

// NewConn speaks over an open connection.
func NewConn(c net.Conn) *Conn {
	w := &watchdog{conn: c}
	return &Conn{Conn: c, R: bufio.NewReaderSize(w, connBuffer), W: bufio.NewWriterSize(w, connBuffer), watchdog: w}
}

// appendCommand appends a command as it is sent.
func appendCommand(b []byte, args ...string) []byte {
	return appendWords(appendHead(b, '*', len(args)), args...)
}

func appendWords(b []byte, args ...string) []byte {
	for _, a := range args {
		b = append(append(appendHead(b, '$', len(a)), a...), '\r', '\n')
	}
	return b
}

func appendHead(b []byte, kind byte, n int) []byte {
	return append(strconv.AppendInt(append(b, kind), int64(n), 10), '\r', '\n')
}

func appendBulk(b, word []byte) []byte {
	return append(append(appendHead(b, '$', len(word)), word...), '\r', '\n')
}

// Send writes a command, which goes out with the next Flush or Do.
func (c *Conn) Send(args ...string) error {
	_, err := c.W.Write(appendCommand(nil, args...))
	return err
}

// Do sends a command, and returns its reply. The context bounds both.
func (c *Conn) Do(ctx context.Context, args ...string) (any, error) {
	defer c.bound(ctx)()
	if err := errors.Join(c.Send(args...), c.W.Flush()); err != nil {
		return nil, err
	}
	return c.Reply()
}

// bound ends what the connection waits for with the context, until the returned function is called.
func (c *Conn) bound(ctx context.Context) (stop func()) {
	end := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
	return func() { end() }
}

// The most that is taken of a reply, whatever it says: sources may lie.
const (
	replyBulkMax  = 1 << 30
	replyArrayMax = 1 << 24
	replyDepthMax = 8
)

// Reply reads one reply: a string (simple), []byte (bulk), int64, []any, or nil. A ReplyError is returned as the error, but for one inside an array.
func (c *Conn) Reply() (any, error) {
	v, err := c.reply(0)
	if e, ok := v.(ReplyError); ok && err == nil {
		return nil, e
	}
	return v, err
}

func (c *Conn) reply(depth int) (any, error) {
	line, err := c.Line()
	if err != nil {
		return nil, err
	}
	if line == "" || depth > replyDepthMax {
		return nil, fmt.Errorf("%w: %.100q", errReply, line)
	}
	kind, rest := line[0], line[1:]
	switch kind {
	case '+':
		return rest, nil
	case '-':
		return ReplyError(rest), nil
	}
	n, err := strconv.ParseInt(rest, 10, 64)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %.100q", errReply, line)
	case kind == ':':
		return n, nil
	case n == -1:
		return nil, nil
	case kind == '$' && n >= 0 && n <= replyBulkMax:
		return c.bulk(int(n))
	case kind == '*' && n >= 0 && n <= replyArrayMax:
		list := make([]any, 0, min(n, 1024))
		for range n {
			v, err := c.reply(depth + 1)
			if err != nil {
				return nil, err
			}
			list = append(list, v)
		}
		return list, nil
	}
	return nil, fmt.Errorf("%w: %.100q", errReply, line)
}

// bulk reads a string in steps: its length may lie.
func (c *Conn) bulk(n int) ([]byte, error) {
	const step = 1 << 20
	b := make([]byte, 0, min(n+2, step))
	for left := n + 2; left > 0; {
		now := min(left, step)
		from := len(b)
		b = append(b, make([]byte, now)...)
		if _, err := io.ReadFull(c.R, b[from:]); err != nil {
			return nil, ended(err)
		}
		left -= now
	}
	return b[:n], nil
}

// lineMax bounds a line of the protocol.
const lineMax = 64 << 10

// Line reads a line, without its end.
func (c *Conn) Line() (string, error) {
	var line []byte
	for {
		part, err := c.R.ReadSlice('\n')
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return "", ended(err)
		}
		if line = append(line, part...); err == nil {
			break
		}
		if len(line) > lineMax {
			return "", fmt.Errorf("%w: a line of more than %d bytes", errReply, lineMax)
		}
	}
	line = line[:len(line)-1]
	if n := len(line); n > 0 && line[n-1] == '\r' {
		line = line[:n-1]
	}
	return string(line), nil
}

// ended says of a connection's end what it is.
func ended(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("the connection was closed: %w", io.ErrUnexpectedEOF)
	}
	return err
}
