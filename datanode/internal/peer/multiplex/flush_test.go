package multiplex

import (
	"bytes"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/bubbletest"
)

// fakeSocket is a nonblockingConn that accepts everything, or nothing while it is full.
type fakeSocket struct {
	net.Conn // For reads.

	mu              sync.Mutex
	written, unsent []byte
	drained         chan struct{} // Not nil while the socket is full.
}

func (f *fakeSocket) StopBlocking() {}

func (f *fakeSocket) Write(b []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.drained != nil || len(f.unsent) > 0 {
		f.unsent = append(f.unsent, b...)
	} else {
		f.written = append(f.written, b...)
	}
	return len(b), nil
}

func (f *fakeSocket) HasUnsent() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.unsent) > 0
}

func (f *fakeSocket) Flush() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if drained := f.drained; drained != nil {
		f.mu.Unlock()
		<-drained
		f.mu.Lock()
	}
	f.written = append(f.written, f.unsent...)
	f.unsent = nil
	return nil
}

// fill makes the socket full until drain is called.
func (f *fakeSocket) fill() (drain func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.drained = make(chan struct{})
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		close(f.drained)
		f.drained = nil
	}
}

// take returns the bytes that the socket has accepted since the last call.
func (f *fakeSocket) take() []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	written := f.written
	f.written = nil
	return written
}

// TestFlush checks that Flush writes the frames itself, but never out of order or to a full socket.
func TestFlush(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		input, _ := net.Pipe()
		socket := &fakeSocket{Conn: input}
		c := New(socket, Config{Heartbeat: time.Hour, Held: new(atomic.Int64)})
		s, _ := c.Open()
		want := appendFrame(nil, frameOpen, s.id, 0, nil)
		write := func(texts ...string) {
			for _, text := range texts {
				s.TryQueueAll([]byte(text))
				want = appendFrame(want, frameData, s.id, len(text), []byte(text))
			}
			s.Flush()
		}
		expect := func(when string) {
			t.Helper()
			if got := socket.take(); !bytes.Equal(got, want) {
				t.Errorf("%s, the socket has got %.100q, want %.100q", when, got, want)
			}
			want = nil
		}

		write("queued")
		var running sync.WaitGroup
		running.Go(func() { _ = c.Run() })
		defer running.Wait()
		defer c.fail(io.EOF)
		bubbletest.Wait()
		expect("behind queued frames")

		write("one", "two")
		expect("when Flush has returned")

		drain := socket.fill()
		write("kept")
		bubbletest.Wait()
		for range 100 {
			write("more")
		}
		if kept := len(socket.unsent); kept != headerBytes+len("kept") {
			t.Errorf("a full socket has been given %d bytes", kept)
		}
		drain()
		bubbletest.Wait()
		expect("after the socket was full")

		if s.TryQueueAll(make([]byte, windowBytes)) {
			t.Error("more than the rest of the window was queued")
		}
		s.Flush()
		expect("after a write that didn't fit")
	})
}
