package resp

import (
	"errors"
	"io"
	"net"
	"syscall"

	"github.com/atolldb/atoll/internal/host/machine"
)

// socketReader reads from a socket. Right before each read system call, it flags the connection as possibly holding a
// SUBSCRIBE. A concurrent PUBLISH waits for flagged connections, so it can't overtake a SUBSCRIBE that was read but not
// yet executed.
type socketReader struct {
	barrier *barrierMember
	sockets machine.Sockets
	raw     syscall.RawConn // Nil if the connection is not a socket.
	do      func(fd uintptr) bool
	b       []byte
	n       int
	err     error
}

// init points the reader at a connection.
func (r *socketReader) init(sockets machine.Sockets, nc net.Conn, barrier *barrierMember) {
	r.barrier = barrier
	r.sockets = sockets
	r.raw = sockets.RawConn(nc)
	if r.do == nil {
		r.do = r.tryRead
	}
}

// tryRead is the callback for RawConn.Read. It returns false if there is no data, and is then called again when there
// is.
func (r *socketReader) tryRead(fd uintptr) bool {
	r.barrier.setMayHaveSubscribe(true)
	for {
		r.n, r.err = r.sockets.Read(int(fd), r.b)
		if !errors.Is(r.err, syscall.EINTR) {
			break
		}
	}
	if errors.Is(r.err, syscall.EAGAIN) {
		r.barrier.setMayHaveSubscribe(false)
		return false
	}
	return true
}

// Read blocks until data arrives. r.raw must not be nil.
func (r *socketReader) Read(b []byte) (int, error) {
	r.b = b
	err := r.raw.Read(r.do)
	r.b = nil
	switch {
	case err != nil:
		return 0, err
	case r.err != nil:
		return 0, r.err
	case r.n == 0:
		return 0, io.EOF
	}
	return r.n, nil
}
