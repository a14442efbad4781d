package consensus

import (
	"errors"
	"io"
	"net"
	"testing"
)

// lateListener returns a connection although it was closed, as a listener does if Accept and Close race.
type lateListener struct {
	net.Listener
	conn net.Conn
}

func (l lateListener) Accept() (net.Conn, error) { return l.conn, nil }
func (lateListener) Close() error                { return nil }

// A connection that arrives while the node stops is closed, and doesn't deadlock the stream.
func TestConnectionAfterClose(t *testing.T) {
	t.Parallel()
	ours, theirs := net.Pipe()
	defer theirs.Close()
	s := newStream(lateListener{conn: ours}, "", nil)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept after Close: %v", err)
	}
	if _, err := theirs.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the connection is still open: %v", err)
	}
}
