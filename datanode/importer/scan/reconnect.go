package scan

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/internal/base/retry"
)

// Link is a connection to a source that is opened when needed, and opened again after a temporary error. It is for one goroutine.
type Link struct {
	Dial func(context.Context) (*importer.Conn, error)
	// Peer names the server in messages. The default is "the source".
	Peer string
	// Patience is how long attempts may fail in a row. 0 means importer.Patience.
	Patience time.Duration
	Log      *slog.Logger

	conn *importer.Conn
}

// DoWithRetry calls fn until it succeeds, fails with a permanent error, or has kept failing for longer than Patience. fn must be
// safe to repeat.
func (l *Link) DoWithRetry(ctx context.Context, fn func(*importer.Conn) error) error {
	retry := importer.Retry{Peer: cmp.Or(l.Peer, "the source"), Log: l.Log, Patience: l.Patience}
	for {
		err := l.Open(ctx)
		if err == nil {
			if err = fn(l.conn); err == nil {
				return nil
			}
		}
		switch l.Close(); {
		case ctx.Err() != nil:
		case errors.Is(err, errReconnect):
			continue
		case !fromConnection(err):
			return err
		}
		if err := retry.Wait(ctx, err); err != nil {
			return err
		}
	}
}

// Open connects, without a retry, unless the link is connected.
func (l *Link) Open(ctx context.Context) error {
	if l.conn != nil {
		return nil
	}
	c, err := l.Dial(ctx)
	if err == nil {
		l.conn = c
	}
	return err
}

// Close ends the connection. The next DoWithRetry opens another one.
func (l *Link) Close() {
	if l.conn != nil {
		_ = l.conn.Close()
		l.conn = nil
	}
}

// fromConnection reports whether an error is an error reply of the source or a connection failure. Only such errors are
// worth retrying.
func fromConnection(err error) bool {
	_, fromTarget := errors.AsType[*TargetError](err)
	_, replied := errors.AsType[importer.ReplyError](err)
	_, network := errors.AsType[net.Error](err)
	return !fromTarget && (replied || network || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) || errors.Is(err, importer.ErrSilent))
}

// Wait sleeps for d. If the context ends first, it returns the context's cause.
func Wait(ctx context.Context, d time.Duration) error {
	if !retry.Sleep(ctx, d) {
		return context.Cause(ctx)
	}
	return nil
}
