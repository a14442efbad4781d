package resp

import (
	"errors"
	"io"
	"net"
	"syscall"
)

// socketReader reads from a socket. Before it takes anything from there it says so: a PUBLISH that finds the socket empty must know of a
// SUBSCRIBE that isn't executed yet.
type socketReader struct {
	barrier *barrierMember
	raw     syscall.RawConn // nil: there is none
	do      func(fd uintptr) bool
	b       []byte
	n       int
	err     error
}

// init makes it nc's.
func (i *socketReader) init(nc net.Conn, of *barrierMember) {
	i.barrier, i.raw = of, nil
	if sc, ok := nc.(syscall.Conn); ok {
		i.raw, _ = sc.SyscallConn()
	}
	if i.do == nil {
		i.do = i.tryRead
	}
}

// tryRead reports false where there is nothing to read: then it is called again once there is.
func (i *socketReader) tryRead(fd uintptr) bool {
	i.barrier.setMarked(true)
	for {
		if i.n, i.err = syscall.Read(int(fd), i.b); !errors.Is(i.err, syscall.EINTR) {
			break
		}
	}
	if errors.Is(i.err, syscall.EAGAIN) {
		i.barrier.setMarked(false)
		return false
	}
	return true
}

// Read waits until there is something to read. There must be a raw connection.
func (i *socketReader) Read(b []byte) (int, error) {
	i.b = b
	err := i.raw.Read(i.do)
	i.b = nil
	switch {
	case err != nil:
		return 0, err
	case i.err != nil:
		return 0, i.err
	case i.n == 0:
		return 0, io.EOF
	}
	return i.n, nil
}
