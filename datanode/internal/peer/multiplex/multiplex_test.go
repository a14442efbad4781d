package multiplex

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/bubbletest"
)

// pair is both ends of a connection.
type pair struct {
	near, far *Conn
	accepted  chan *Stream
	held      atomic.Int64
	running   sync.WaitGroup
}

func newPair(t *testing.T) *pair {
	p := &pair{accepted: make(chan *Stream, 100)}
	near, far := net.Pipe()
	p.near = New(near, Config{Heartbeat: time.Second, Held: &p.held})
	p.far = New(far, Config{Heartbeat: time.Second, Held: &p.held, Accept: func(s *Stream) { p.accepted <- s }})
	p.running.Go(func() { _ = p.near.Run() })
	p.running.Go(func() { _ = p.far.Run() })
	t.Cleanup(func() {
		p.near.Shutdown()
		p.running.Wait()
	})
	return p
}

func (p *pair) open(t *testing.T) (near, far *Stream) {
	t.Helper()
	near, err := p.near.Open()
	if err != nil {
		t.Fatal(err)
	}
	return near, <-p.accepted
}

func expectRead(t *testing.T, s *Stream, want string, wantErr error) {
	t.Helper()
	b := make([]byte, 100)
	if n, err := s.Read(b); string(b[:n]) != want || !errors.Is(err, wantErr) {
		t.Errorf("read %q, %v, want %q, %v", b[:n], err, want, wantErr)
	}
}

// Many streams echo several windows at once, in pieces of random sizes. A sink takes a random part of what it is offered.
func TestStreamsCarryTheirBytes(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		p := newPair(t)
		var wg sync.WaitGroup
		for seed := range byte(12) {
			near, far := p.open(t)
			source := rand.NewChaCha8([32]byte{seed})
			sent := make([]byte, 3*windowBytes)
			_, _ = source.Read(sent)
			random, sinkRandom := rand.New(source), rand.New(rand.NewPCG(uint64(seed), 0))
			wg.Go(func() {
				for rest := sent; len(rest) > 0; {
					n, _ := near.Write(rest[:min(len(rest), 1+random.IntN(1<<random.IntN(19)))])
					rest = rest[n:]
				}
				_ = near.CloseWrite()
			})
			wg.Go(func() {
				_, _ = io.CopyBuffer(far, far, make([]byte, 1+3001*int(seed+1)))
				_ = far.CloseWrite()
				_ = far.Close()
			})
			var got bytes.Buffer
			near.SetDirectReceiver(func(b []byte) int {
				n, _ := got.Write(b[:min(len(b), sinkRandom.IntN(2*len(b)))])
				return n
			})
			wg.Go(func() {
				if _, err := io.Copy(struct{ io.Writer }{&got}, near); err != nil || !bytes.Equal(got.Bytes(), sent) {
					t.Errorf("stream %d returned %d other bytes: %v", seed, got.Len(), err)
				}
				_ = near.Close()
			})
		}
		wg.Wait()
		if bubbletest.Wait(); p.held.Load() != 0 || len(p.near.streams)+len(p.far.streams) != 0 {
			t.Errorf("%d bytes and %d streams are left", p.held.Load(), len(p.near.streams)+len(p.far.streams))
		}
	})
}

func TestUnreadStreamHoldsOneWindowAndDelaysNoOther(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		p := newPair(t)
		flood, unread := p.open(t)
		var wg sync.WaitGroup
		wg.Go(func() {
			if n, err := flood.Write(make([]byte, 10*windowBytes)); n != windowBytes || !errors.Is(err, net.ErrClosed) {
				t.Errorf("wrote %d bytes, %v", n, err)
			}
		})
		if bubbletest.Wait(); unread.BufferBytes() != windowBytes || p.held.Load() != windowBytes {
			t.Errorf("the stream holds %d bytes, and all hold %d", unread.BufferBytes(), p.held.Load())
		}
		near, far := p.open(t)
		_, _ = near.TryWrite([]byte("ping"))
		expectRead(t, far, "ping", nil)
		_ = unread.Close()
		if wg.Wait(); p.held.Load() != 0 {
			t.Errorf("%d bytes are left", p.held.Load())
		}
	})
}

func TestMarksDeadlinesAndEnds(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		p := newPair(t)
		near, far := p.open(t)
		_ = far.SetReadDeadline(time.Now().Add(time.Hour)) // Heartbeats keep the idle connection open.
		expectRead(t, far, "", os.ErrDeadlineExceeded)
		_ = far.SetReadDeadline(time.Time{})
		_, _ = near.Write([]byte("before"))
		_ = near.WriteMark()
		_, _ = near.Write([]byte("after"))
		_ = near.CloseWrite()
		<-far.InputContext().Done()
		expectRead(t, far, "before", nil)
		expectRead(t, far, "", ErrMark)
		expectRead(t, far, "after", nil)
		expectRead(t, far, "", io.EOF)

		// A stream that was cut short must not pass for a complete one.
		_, _ = far.Write([]byte("last"))
		p.far.Shutdown()
		expectRead(t, near, "last", nil)
		if _, err := near.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) || errors.Is(err, io.EOF) {
			t.Errorf("the read after a shutdown got %v", err)
		}
	})
}

func frame(kind byte, id uint64, length int) []byte {
	b := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64([]byte{kind}, id), uint32(length))
	if kind == frameData {
		b = append(b, make([]byte, length)...)
	}
	return b
}

// runWith gives a Conn its input, after which the peer is silent. It returns why the Conn has ended.
func runWith(t *testing.T, input []byte) (err error) {
	bubbletest.Run(t, func(t *testing.T) {
		near, far := net.Pipe()
		var held atomic.Int64
		var streams []*Stream
		var wg sync.WaitGroup
		wg.Go(func() { _, _ = near.Write(input) })
		err = New(far, Config{Heartbeat: time.Second, Held: &held, Accept: func(s *Stream) { streams = append(streams, s) }}).Run()
		wg.Wait()
		for _, s := range streams {
			if s.InputContext().Err() == nil || s.BufferBytes() > windowBytes {
				t.Errorf("a stream with %d bytes is left", s.BufferBytes())
			}
		}
	})
	return err
}

func TestFaultyPeers(t *testing.T) {
	open, full := frame(frameOpen, 1, 0), frame(frameData, 1, payloadBytesMax)
	for want, input := range map[string][][]byte{
		"doesn't answer":    {open, full[:100]},
		"exceeds the limit": {open, frame(frameData, 1, payloadBytesMax+1)},
		"beyond its window": {open, bytes.Repeat(full, windowBytes/payloadBytesMax+1)},
		"after its end":     {open, frame(frameEnd, 1, 0), full},
		"may not open":      {open, open},
		"unknown kind":      {open, frame(99, 1, 0)},
	} {
		if err := runWith(t, bytes.Join(input, nil)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func FuzzFrames(f *testing.F) {
	f.Add(bytes.Join([][]byte{frame(frameOpen, 1, 0), frame(frameData, 1, 3), frame(frameMark, 1, 0), frame(frameCredit, 1, 9), frame(frameClose, 1, 0)}, nil))
	f.Fuzz(func(t *testing.T, input []byte) {
		if runWith(t, input) == nil {
			t.Error("the connection has ended without a reason")
		}
	})
}
