package consensus

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"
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

// TestDialLeavesASilentAddress checks that connecting gets less time than Raft allows for a whole request.
func TestDialLeavesASilentAddress(t *testing.T) {
	s := newStream(nil, "", nil)
	s.connect = func(ctx context.Context, _ string) (net.Conn, error) {
		if deadline, ok := ctx.Deadline(); !ok || time.Until(deadline) > connectWait {
			t.Errorf("connecting may take until %v", deadline)
		}
		return nil, context.DeadlineExceeded
	}
	if _, err := s.Dial("meta-2:7379", time.Hour); err == nil {
		t.Error("the dial succeeds")
	}
}
