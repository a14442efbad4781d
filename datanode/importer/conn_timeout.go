package importer

import (
	"errors"
	"fmt"
	"net"
	"time"
)

// ErrSilent means that a read or write made no progress for too long. The connection has been closed.
var ErrSilent = errors.New("the server is silent")

// watchdog closes a connection when a single read or write takes too long. It uses timers, since the connection's
// deadlines are already used to implement context cancellation.
type watchdog struct {
	conn  net.Conn
	limit time.Duration // 0: none
}

// LimitSilence makes a read or write fail with ErrSilent after limit without progress. 0 removes the limit. The
// connection must not be in use during the call.
func (c *Conn) LimitSilence(limit time.Duration) { c.watchdog.limit = limit }

func (w *watchdog) Read(b []byte) (int, error) { return w.watch(w.conn.Read, b) }

// Write writes in steps, so that a slow link doesn't count as a silent one.
func (w *watchdog) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		var n int
		n, err = w.watch(w.conn.Write, b[written:min(len(b), written+connBuffer)])
		written += n
	}
	return written, err
}

func (w *watchdog) watch(transfer func([]byte) (int, error), b []byte) (int, error) {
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
