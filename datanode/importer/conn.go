package importer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/redis/respclient"
	"github.com/tidwall/redcon"
)

// ReplyError is the text of a RESP error reply, starting with the error code.
type ReplyError string

func (e ReplyError) Error() string { return string(e) }

// isReply reports whether err is an error reply that starts with one of the prefixes.
func isReply(err error, prefixes ...string) bool {
	reply, ok := errors.AsType[ReplyError](err)
	return ok && slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(string(reply), prefix) })
}

// Conn is a RESP2 client connection. One goroutine may write while another reads.
type Conn struct {
	net.Conn
	R *bufio.Reader
	W *bufio.Writer

	// Observer may be nil.
	Observer ReplyObserver

	watchdog     *watchdog
	askedNoTouch bool
}

// ReplyObserver is told of each reply that Do or Pipeline reads.
type ReplyObserver interface {
	NoteReply(command []string)
}

// connBuffer is large, since values are copied through it.
const connBuffer = 256 << 10

// NewConn wraps an open connection.
func NewConn(c net.Conn) *Conn {
	w := &watchdog{conn: c}
	return &Conn{Conn: c, R: bufio.NewReaderSize(w, connBuffer), W: bufio.NewWriterSize(w, connBuffer), watchdog: w}
}

// SetBufferSize replaces the connection's buffers, which must be empty.
func (c *Conn) SetBufferSize(bytes int) {
	c.R = bufio.NewReaderSize(c.watchdog, bytes)
	c.W = bufio.NewWriterSize(c.watchdog, bytes)
}

func appendWords(b []byte, args ...string) []byte {
	for _, a := range args {
		b = redcon.AppendBulkString(b, a)
	}
	return b
}

// Send writes a command, which goes out with the next Flush or Do.
func (c *Conn) Send(args ...string) error {
	_, err := c.W.Write(respclient.AppendCommand(nil, args...))
	return err
}

// Do sends a command, and returns its reply. It waits while a rate limit refuses the command. The context bounds all of that.
func (c *Conn) Do(ctx context.Context, args ...string) (reply any, err error) {
	read := func(int) (any, error) { return c.ReadReply() }
	err = c.Pipeline(ctx, [][]string{args}, read, func(_ int, v any, err error) error {
		reply = v
		return err
	})
	return reply, err
}

// StopTouching asks the server not to count the connection's reads as accesses for eviction. Only its first call sends a command, and
// a refusal is no error.
func (c *Conn) StopTouching(ctx context.Context) error {
	if c.askedNoTouch {
		return nil
	}
	_, err := c.Do(ctx, "CLIENT", "NO-TOUCH", "ON")
	if err != nil && !Refused(err) {
		return err
	}
	c.askedNoTouch = true
	return nil
}

// bindToContext makes the connection's reads and writes fail when ctx ends, until stop is called.
func (c *Conn) bindToContext(ctx context.Context) (stop func() bool) {
	return context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
}

// replyLimits bound a reply, because a source's announced lengths can't be trusted.
var replyLimits = respclient.Limits{BulkBytes: 1 << 30, Items: 1 << 24, Depth: 8}

// ReadReply reads one reply: a string (simple string), []byte (bulk string or double), int64, []any, or nil. An error reply is returned
// as a ReplyError: as the error at the top level, and as an element inside an array.
func (c *Conn) ReadReply() (any, error) {
	v, err := respclient.Read(c.R, replyLimits, replyValue)
	if e, ok := v.(ReplyError); ok {
		return nil, e
	}
	return v, explainEOF(err)
}

func replyValue(kind byte, text []byte, items []any) (any, error) {
	switch kind {
	case '+':
		return string(text), nil
	case '-':
		return ReplyError(text), nil
	case ':':
		if n, err := strconv.ParseInt(string(text), 10, 64); err == nil {
			return n, nil
		}
		// Kvrocks prints counters that have dropped below 0 as unsigned numbers.
		if n, err := strconv.ParseUint(string(text), 10, 64); err == nil {
			return int64(n), nil
		}
	case '_':
		return nil, nil
	case '$':
		return text, nil
	case ',': // Kvrocks sends the values of time series as doubles, even in RESP2.
		return append([]byte{}, text...), nil
	case '*':
		if items == nil {
			items = []any{}
		}
		return items, nil
	}
	return nil, fmt.Errorf("%w: %c%.100q", respclient.ErrProtocol, kind, text)
}

// textOf returns the content of a bulk string, or nil for any other reply.
func textOf(v any) []byte {
	b, _ := v.([]byte)
	return b
}

// listOf returns the elements of an array, or nil for any other reply.
func listOf(v any) []any {
	list, _ := v.([]any)
	return list
}

// ReadLine reads a line and returns it without its LF or CRLF.
func (c *Conn) ReadLine() (string, error) {
	line, err := respclient.ReadLine(c.R)
	return strings.TrimSuffix(strings.TrimSuffix(string(line), "\n"), "\r"), explainEOF(err)
}

// explainEOF turns an EOF into an error that says that the connection was closed.
func explainEOF(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("the connection was closed: %w", io.ErrUnexpectedEOF)
	}
	return err
}

// ErrSilent means that a read or write made no progress for too long. The connection has been closed.
var ErrSilent = errors.New("the server has not responded")

// watchdog closes a connection when a single read or write takes too long. It uses timers, since the connection's
// deadlines are already used to implement context cancellation.
type watchdog struct {
	conn  net.Conn
	limit time.Duration // 0: none
}

// SetIdleTimeout makes a read or write fail with ErrSilent after limit without progress. 0 removes the limit. The
// connection must not be in use during the call.
func (c *Conn) SetIdleTimeout(limit time.Duration) { c.watchdog.limit = limit }

func (w *watchdog) Read(b []byte) (int, error) { return w.transferWithTimeout(w.conn.Read, b) }

// Write writes in steps, so that a slow link doesn't count as a silent one.
func (w *watchdog) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		var n int
		n, err = w.transferWithTimeout(w.conn.Write, b[written:min(len(b), written+connBuffer)])
		written += n
	}
	return written, err
}

func (w *watchdog) transferWithTimeout(transfer func([]byte) (int, error), b []byte) (int, error) {
	if w.limit == 0 {
		return transfer(b)
	}
	timer := time.AfterFunc(w.limit, func() { _ = w.conn.Close() })
	n, err := transfer(b)
	if !timer.Stop() {
		err = fmt.Errorf("%w for %s", ErrSilent, w.limit)
	}
	return n, err
}
