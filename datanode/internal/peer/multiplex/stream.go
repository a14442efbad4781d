package multiplex

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"
)

var (
	// ErrMark is returned by a read at the position where the peer has called WriteMark. The next read continues.
	ErrMark = errors.New("the peer has marked this position")
	// ErrEmpty means that TryRead has found nothing to read yet.
	ErrEmpty = errors.New("nothing to read")
)

// Stream is a byte stream in both directions. One goroutine may read while another one writes, and any goroutine may call
// the other methods. As with TCP, the bytes that have arrived can still be read after the peer has closed the stream. A
// read returns io.EOF only if the peer has called CloseWrite.
type Stream struct {
	conn               *Conn
	id                 uint64
	readable, writable chan struct{} // Wake a waiting Read or Write.
	ended              context.Context
	end                context.CancelFunc
	held               atomic.Int64

	// The connection's mutex guards the other fields.
	in         buffer
	markAt     int   // The number of buffered bytes before the mark, or -1.
	consumed   int   // Bytes that were read since the last credit frame.
	waiting    bool  // Read waits for input.
	readErr    error // Returned once the buffer is empty.
	deadline   time.Time
	credit     int // Bytes that may still be sent.
	writeErr   error
	notify     func()
	afterBatch func()
	interrupt  func()
	sink       func([]byte) int
}

// newStream registers a stream. c.mu must be held.
func (c *Conn) newStream(id uint64) *Stream {
	s := &Stream{conn: c, id: id, readable: make(chan struct{}, 1), writable: make(chan struct{}, 1), markAt: -1, credit: windowBytes, notify: func() {}}
	s.ended, s.end = context.WithCancel(context.Background())
	c.streams[id] = s
	return s
}

// OnInput sets a function that is called after input, or the end of the input, has arrived. It must not block.
func (s *Stream) OnInput(notify func()) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.notify = notify
}

// AfterInputBatch sets a function that is called for each of the stream's frames, once all frames that have arrived with it are
// delivered. It can finish the work that the functions of OnInput have collected for many streams. It must not block.
func (s *Stream) AfterInputBatch(f func()) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.afterBatch = f
}

// OnInterrupt sets a function that is called when the peer has called Interrupt. It must not block.
func (s *Stream) OnInterrupt(interrupt func()) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.interrupt = interrupt
}

// Interrupt sends the peer a signal that doesn't wait behind the stream's unread bytes.
func (s *Stream) Interrupt() {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if s.writeErr == nil {
		s.conn.enqueue(frameInterrupt, s.id, 0)
	}
}

// SetDirectReceiver sets a function that is offered the bytes that arrive while Read waits, which saves waking that goroutine. It
// returns how many bytes it has taken, and Read gets the rest. It must not block.
func (s *Stream) SetDirectReceiver(sink func([]byte) int) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.sink = sink
}

// InputContext returns a context that ends when no more input can arrive, even if some is still unread.
func (s *Stream) InputContext() context.Context { return s.ended }

// BufferBytes returns the size of the buffer for unread input, in bytes. It is 0 if there is no such input.
func (s *Stream) BufferBytes() int { return int(s.held.Load()) }

// receive takes the payload of a data frame. The connection's mutex must be held, and is released while the sink runs.
func (s *Stream) receive(payload []byte) error {
	if s.readErr != nil || s.in.size+s.consumed+len(payload) > windowBytes {
		return fmt.Errorf("stream %d has received data after its end, or beyond its window", s.id)
	}
	if sink := s.sink; sink != nil && s.waiting && s.in.size == 0 && s.markAt < 0 {
		s.conn.mu.Unlock()
		n := sink(payload)
		s.conn.mu.Lock()
		s.grantCredit(n)
		if payload = payload[n:]; len(payload) == 0 || s.readErr != nil {
			return nil
		}
	}
	s.in.write(payload)
	s.reportBufferSize()
	signal(s.readable)
	return nil
}

// grantCredit lets the peer send n more bytes. The connection's mutex must be held.
func (s *Stream) grantCredit(n int) {
	if s.consumed += n; s.consumed >= windowBytes/4 && s.readErr == nil {
		s.conn.enqueue(frameCredit, s.id, s.consumed)
		s.consumed = 0
	}
}

// reportBufferSize reports the size of the buffer. The connection's mutex must be held.
func (s *Stream) reportBufferSize() {
	held := int64(s.in.capacityBytes())
	s.conn.cfg.Held.Add(held - s.held.Swap(held))
}

// endInput makes reads fail with err after the buffered input. The connection's mutex must be held.
func (s *Stream) endInput(err error) {
	if s.readErr == nil {
		s.readErr = err
	}
	s.end()
	signal(s.readable)
}

// disconnect ends both directions. The connection's mutex must be held.
func (s *Stream) disconnect(err error) {
	delete(s.conn.streams, s.id)
	s.endInput(err)
	s.writeErr = err
	signal(s.writable)
}

// Peek copies as much of the unread input as fits to b, and returns its length. The input stays unread.
func (s *Stream) Peek(b []byte) int {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	return s.in.peek(b)
}

// TryRead is Read without waiting. If there is no input yet, it returns ErrEmpty.
func (s *Stream) TryRead(b []byte) (int, error) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	return s.read(b)
}

func (s *Stream) read(b []byte) (int, error) {
	switch {
	case s.markAt == 0:
		s.markAt = -1
		return 0, ErrMark
	case s.in.size == 0 && s.readErr != nil:
		return 0, s.readErr
	case s.in.size == 0:
		return 0, ErrEmpty
	case s.markAt > 0:
		b = b[:min(len(b), s.markAt)]
		s.markAt -= len(b)
	}
	n := s.in.read(b)
	s.reportBufferSize()
	s.grantCredit(n)
	return n, nil
}

// Read implements net.Conn. If b is empty, it only waits for input.
func (s *Stream) Read(b []byte) (n int, err error) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	for s.deadline.IsZero() || time.Now().Before(s.deadline) {
		if n, err = s.read(b); !errors.Is(err, ErrEmpty) {
			return n, err
		}
		var late <-chan time.Time
		if !s.deadline.IsZero() {
			late = time.After(time.Until(s.deadline))
		}
		s.waiting = true
		s.conn.mu.Unlock()
		select {
		case <-s.readable:
		case <-late:
		}
		s.conn.mu.Lock()
		s.waiting = false
	}
	return 0, os.ErrDeadlineExceeded
}

// TryWrite writes as much of b as it can without waiting.
func (s *Stream) TryWrite(b []byte) (int, error) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	return s.tryWrite(b)
}

// TryQueue is like TryWrite, but the bytes may stay in the connection's queue until the caller calls Flush.
func (s *Stream) TryQueue(b []byte) (int, error) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	return s.tryQueue(b)
}

// TryQueueAll is like TryQueue, but takes all of b or nothing. It reports which.
func (s *Stream) TryQueueAll(b []byte) (queued bool) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	framed := len(b) + len(b)/payloadBytesMax*headerBytes
	if s.writeErr != nil || len(b) > s.credit || len(s.conn.queue)+framed > queueLimitFor(b) {
		return false
	}
	_, _ = s.tryQueue(b)
	return true
}

// Flush sends what all streams of the connection have queued. It doesn't wait, and may be called after Close.
func (s *Stream) Flush() { s.conn.flush() }

// queueLimitFor returns the size of the connection's queue at which a write of b must wait.
func queueLimitFor(b []byte) int {
	if len(b) <= shortWriteBytes {
		return 2 * queueBytesMax
	}
	return queueBytesMax
}

func (s *Stream) tryWrite(b []byte) (int, error) {
	n, err := s.tryQueue(b)
	if n > 0 {
		s.conn.wakeWriter()
	}
	return n, err
}

func (s *Stream) tryQueue(b []byte) (n int, err error) {
	limit := queueLimitFor(b)
	for n < len(b) && s.writeErr == nil && s.credit > 0 && len(s.conn.queue) < limit {
		size := min(len(b)-n, s.credit, payloadBytesMax)
		s.conn.queue = appendFrame(s.conn.queue, frameData, s.id, size, b[n:n+size])
		n, s.credit = n+size, s.credit-size
	}
	return n, s.writeErr
}

// Write implements net.Conn.
func (s *Stream) Write(b []byte) (n int, err error) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		more, err := s.tryWrite(b[n:])
		if n += more; n == len(b) || err != nil {
			return n, err
		}
		var room chan struct{}
		if s.credit > 0 {
			if c.room == nil {
				c.room = make(chan struct{})
			}
			room = c.room
		}
		c.mu.Unlock()
		select {
		case <-s.writable:
		case <-room:
		}
		c.mu.Lock()
	}
}

// WriteMark makes the peer's read return ErrMark after the bytes that were written so far. A stream can have one mark.
func (s *Stream) WriteMark() error {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if s.writeErr == nil {
		s.conn.enqueue(frameMark, s.id, 0)
	}
	return s.writeErr
}

// CloseWrite tells the peer that nothing more is written.
func (s *Stream) CloseWrite() error {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if s.writeErr != nil {
		return s.writeErr
	}
	s.conn.enqueue(frameEnd, s.id, 0)
	s.writeErr = net.ErrClosed
	signal(s.writable)
	return nil
}

// Close discards the unread input, and closes the stream. The peer still gets what was written. Close never blocks or
// fails, and doesn't call the function of OnInput.
func (s *Stream) Close() error {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if s.conn.streams[s.id] != nil {
		s.conn.enqueue(frameClose, s.id, 0)
	}
	s.in, s.markAt, s.readErr = buffer{}, -1, net.ErrClosed
	s.reportBufferSize()
	s.disconnect(net.ErrClosed)
	return nil
}

// SetReadDeadline implements net.Conn.
func (s *Stream) SetReadDeadline(t time.Time) error {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.deadline = t
	signal(s.readable)
	return nil
}

// SetWriteDeadline is not supported. Close interrupts a write.
func (s *Stream) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }

// SetDeadline is not supported.
func (s *Stream) SetDeadline(time.Time) error { return errors.ErrUnsupported }

// LocalAddr returns the address of the connection's own end.
func (s *Stream) LocalAddr() net.Addr { return s.conn.nc.LocalAddr() }

// RemoteAddr returns the address of the other node.
func (s *Stream) RemoteAddr() net.Addr { return s.conn.nc.RemoteAddr() }
