package importer

import (
	"errors"
	"fmt"
	"net"
	"time"
)

// ErrSilent says that a server has neither sent nor taken a byte for too long. The connection is closed.
var ErrSilent = errors.New("the server is silent")

// watchdog closes a connection on which one read or write takes too long. It uses timers, since the connection's deadlines belong to contexts.
type watchdog struct {
	conn  net.Conn
	limit time.Duration // 0: none
}

// LimitSilence makes a read or write fail with ErrSilent if it makes no progress for so long; 0 removes the limit. The connection must not be in use.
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
