// Package multiplex carries many byte streams over one connection between two nodes.
//
// A connection for each client would be simpler. But a command that isn't pipelined would then cost four more system
// calls and two TLS records, and a move would need a handshake for each of the namespace's clients at once. Here the
// commands of all clients that are ready at the same moment share one write, and so do their replies. The libraries for
// this job need a goroutine for each stream and a write for each frame, so they save nothing of that.
//
// What must hold:
//
//   - The goroutine that reads the connection never waits for a stream's user. A sender may have at most a window of
//     unread bytes in each stream, and the receiver has room for them. So a client that doesn't read delays no other.
//   - Memory is bounded and visible. A stream without unread bytes has no buffer, Stream.BufferBytes reports the buffer of the
//     others, and writers wait while the connection's queue is full.
//   - Only the end that has dialed opens streams.
//   - One goroutine at a time writes to the connection, and only the writing goroutine ever waits for it. An event loop writes the
//     frames of its iteration itself if the socket has room (Stream.Flush), because waking that goroutine costs more than the write.
//   - Both ends send a frame at least once per heartbeat. An end that hears nothing for heartbeatsMissedMax heartbeats
//     closes the connection, because TCP takes minutes to notice a lost host, and never notices a frozen process.
//
// A frame is one byte for its kind, the stream's ID in 8 bytes and a length in 4 bytes, both big-endian. Only a data
// frame has a payload.
package multiplex

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// The kinds of frames.
const (
	frameOpen      = iota + 1
	frameData      // The length is that of the payload.
	frameCredit    // The receiver has read as many more bytes as the length says.
	frameMark      // See Stream.WriteMark.
	frameEnd       // The sender writes nothing more.
	frameClose     // The sender neither writes nor reads any more.
	frameHeartbeat // The stream's ID is 0.
	frameInterrupt // See Stream.Interrupt. It needs format version 4.
)

const (
	headerBytes     = 13
	payloadBytesMax = 16 << 10
	// windowBytes limits the unread bytes in one direction of a stream. A stream's rate is at most a window per round trip.
	windowBytes = 256 << 10
	// queueBytesMax limits the frames that wait to be written. Writes of up to shortWriteBytes may use as much again, so
	// that bulk streams can't keep ordinary commands out of the queue.
	queueBytesMax   = 256 << 10
	shortWriteBytes = 4 << 10
	readBufferBytes = 64 << 10
	// With less than gatherBytes queued, the writing goroutine first lets the other runnable goroutines add their frames.
	// Stream.Flush leaves more than that to the writing goroutine.
	gatherBytes = 16 << 10

	heartbeatsMissedMax = 5
)

// errSilent ends a connection whose peer has stopped sending heartbeats.
var errSilent = errors.New("the other node doesn't answer")

// Config configures a Conn.
type Config struct {
	Heartbeat time.Duration
	// Accept is called for each stream that the peer opens, and must not block. It is nil on the end that has dialed.
	Accept func(*Stream)
	// Held is increased and decreased by the size of the streams' buffers, in bytes.
	Held *atomic.Int64
}

// nonblockingConn is a connection whose writes needn't wait, such as an mtls.HandoffConn.
type nonblockingConn interface {
	// StopBlocking makes Write keep what the socket doesn't accept at once, until the next Flush.
	StopBlocking()
	HasUnsent() bool
	Flush() error
}

// Conn is one end of a connection. It is safe for concurrent use.
type Conn struct {
	cfg         Config
	nc          net.Conn
	nonblocking nonblockingConn // The same as nc, or nil.
	queued      chan struct{}   // Wakes the writing goroutine.
	done        chan struct{}   // Closed when err is set.
	heard       atomic.Bool     // A frame has arrived since the last heartbeat.
	afterBatch  []func()        // To be called before the next read. Only the reading goroutine uses it.

	mu       sync.Mutex // Guards the fields below, and those of all streams.
	streams  map[uint64]*Stream
	lastID   uint64
	queue    []byte        // Frames to write.
	taken    []byte        // The frames that are being written. The buffer then becomes the next queue.
	writing  bool          // A goroutine is writing taken.
	woken    bool          // The writing goroutine has been signaled, and hasn't looked at the queue yet.
	room     chan struct{} // Closed when the queue has been taken. Nil if no stream waits for that.
	stopping bool
	err      error
}

// New returns a Conn that owns nc. Closing nc must not block. The caller must call Run.
func New(nc net.Conn, cfg Config) *Conn {
	c := &Conn{cfg: cfg, nc: nc, queued: make(chan struct{}, 1), done: make(chan struct{}), streams: make(map[uint64]*Stream)}
	if nonblocking, ok := nc.(nonblockingConn); ok {
		nonblocking.StopBlocking()
		c.nonblocking = nonblocking
	}
	return c
}

// Run transfers frames until the connection ends, and returns the reason. That is io.EOF if either end has called
// Shutdown.
func (c *Conn) Run() error {
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := c.writeFrames(); err != nil {
			c.fail(err)
		}
	})
	wg.Go(c.sendHeartbeats)
	c.fail(c.readFrames())
	wg.Wait()
	return c.Err()
}

// Err returns why the connection has ended, or nil.
func (c *Conn) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Shutdown sends the queued frames and then ends the connection. Run returns when the peer has read them, or at the
// second heartbeat. Closing the socket at once could send a TCP reset, which destroys the frames in transit.
func (c *Conn) Shutdown() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopping = true
	c.wakeWriter()
}

// Open opens a stream. It doesn't wait for the peer.
func (c *Conn) Open() (*Stream, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return nil, c.err
	}
	c.lastID++
	c.enqueue(frameOpen, c.lastID, 0)
	return c.newStream(c.lastID), nil
}

// fail closes the connection, and disconnects all streams.
func (c *Conn) fail(err error) {
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return
	}
	c.err = err
	close(c.done)
	var notify []func()
	for _, s := range c.streams {
		s.disconnect(fmt.Errorf("%w: %v", net.ErrClosed, err)) //nolint:errorlint // Wrapping io.EOF would pass for the end of the stream.
		notify = append(notify, s.notify)
	}
	c.mu.Unlock()
	_ = c.nc.Close()
	for _, f := range notify {
		f()
	}
}

// sendHeartbeats counts ticks instead of comparing times, so that a pause of this process isn't blamed on the peer.
func (c *Conn) sendHeartbeats() {
	tick := time.NewTicker(c.cfg.Heartbeat)
	defer tick.Stop()
	for missed, wasStopping := 0, false; ; {
		select {
		case <-tick.C:
		case <-c.done:
			return
		}
		if missed++; c.heard.Swap(false) {
			missed = 0
		}
		if missed >= heartbeatsMissedMax || wasStopping {
			c.fail(errSilent)
			return
		}
		c.mu.Lock()
		c.enqueue(frameHeartbeat, 0, 0)
		wasStopping = c.stopping
		c.mu.Unlock()
	}
}

// socketReader reads from the connection, after it has called the functions of Stream.AfterInputBatch.
type socketReader struct{ conn *Conn }

func (r socketReader) Read(b []byte) (int, error) {
	c := r.conn
	for _, f := range c.afterBatch {
		f()
	}
	clear(c.afterBatch)
	c.afterBatch = c.afterBatch[:0]
	return c.nc.Read(b)
}

func (c *Conn) readFrames() error {
	r := bufio.NewReaderSize(socketReader{c}, readBufferBytes)
	for {
		header, err := r.Peek(headerBytes)
		if err != nil {
			return err
		}
		c.heard.Store(true)
		kind, id, length := header[0], binary.BigEndian.Uint64(header[1:]), int(binary.BigEndian.Uint32(header[9:]))
		size := headerBytes
		if kind == frameData {
			if length > payloadBytesMax {
				return fmt.Errorf("a frame of %d bytes exceeds the limit of %d", length, payloadBytesMax)
			}
			size += length
		}
		frame, err := r.Peek(size)
		switch {
		case err != nil, kind == frameHeartbeat:
		case kind == frameOpen:
			err = c.accept(id)
		default:
			err = c.deliver(kind, id, length, frame[headerBytes:])
		}
		if err != nil {
			return err
		}
		_, _ = r.Discard(size)
	}
}

func (c *Conn) accept(id uint64) error {
	c.mu.Lock()
	if err := c.err; err != nil || c.cfg.Accept == nil || id <= c.lastID {
		c.mu.Unlock()
		return errors.Join(err, fmt.Errorf("the peer may not open stream %d", id))
	}
	c.lastID = id
	s := c.newStream(id)
	c.mu.Unlock()
	c.cfg.Accept(s)
	return nil
}

// deliver passes a frame to its stream, unless this end has closed the stream.
func (c *Conn) deliver(kind byte, id uint64, length int, payload []byte) (err error) {
	c.mu.Lock()
	s := c.streams[id]
	if s == nil {
		c.mu.Unlock()
		return nil
	}
	notify := s.notify
	if s.afterBatch != nil {
		c.afterBatch = append(c.afterBatch, s.afterBatch)
	}
	switch kind {
	case frameInterrupt:
		notify = s.interrupt
	case frameData:
		err = s.receive(payload)
	case frameCredit:
		s.credit = min(s.credit+length, windowBytes)
		signal(s.writable)
	case frameMark:
		s.markAt = s.in.size
		signal(s.readable)
	case frameEnd:
		s.endInput(io.EOF)
	case frameClose:
		s.disconnect(net.ErrClosed)
	default:
		err = fmt.Errorf("unknown kind of frame: %d", kind)
	}
	c.mu.Unlock()
	if kind != frameCredit && notify != nil {
		notify()
	}
	return err
}
