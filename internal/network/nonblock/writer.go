// Package nonblock writes to sockets from goroutines that must not wait for the peer, such as an event loop.
package nonblock

import (
	"errors"
	"net"
	"syscall"

	"github.com/atolldb/atoll/internal/host/machine"
)

// Writer writes as much as a socket accepts at once. It is not safe for concurrent use, and no blocking write to the
// connection may be in progress.
type Writer struct {
	sockets machine.Sockets
	raw     syscall.RawConn // Nil if the connection is not a socket.
	do      func(fd uintptr) bool
	b       []byte
	n       int
	err     error
}

// Init points the writer at a connection.
func (w *Writer) Init(sockets machine.Sockets, nc net.Conn) {
	w.sockets = sockets
	w.raw = sockets.RawConn(nc)
	if w.do == nil {
		w.do = w.write
	}
}

func (w *Writer) write(fd uintptr) bool {
	for {
		w.n, w.err = w.sockets.Write(int(fd), w.b)
		if !errors.Is(w.err, syscall.EINTR) {
			return true
		}
	}
}

// TryWrite writes as much of b as the socket accepts without blocking. It writes nothing if the connection is not a socket.
func (w *Writer) TryWrite(b []byte) (n int, err error) {
	if w.raw == nil || len(b) == 0 {
		return 0, nil
	}
	w.b = b
	err = w.raw.Write(w.do)
	w.b = nil
	switch {
	case err != nil:
		return 0, err
	case errors.Is(w.err, syscall.EAGAIN):
		return 0, nil
	}
	return max(w.n, 0), w.err
}
