package resp

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/internal/network/nonblock"
)

const (
	// Unsent replies of at least takeBufferBytes are queued by taking over the session's output buffer. Shorter ones
	// are copied, so that the buffer can be reused.
	takeBufferBytes = 1 << 20
	// pieceBytes is the size of the buffers into which short unsent replies are packed.
	pieceBytes = 64 << 10
	// Once aheadBytes of replies are unsent, execution pauses until the client has read some. If the client reads
	// nothing for aheadWait, it is probably still sending its pipeline, and execution continues.
	aheadBytes = 1 << 20
	aheadWait  = 10 * time.Millisecond
	// roomEvery is how often a throttled connection checks whether other connections have freed memory.
	roomEvery = 100 * time.Millisecond
)

// sender queues the replies that a connection's socket has not accepted yet.
//
// Many clients send a whole pipeline before they read the first reply. If the connection's goroutine blocked in a
// write, it would stop reading, and both sides would wait forever. So that goroutine writes only what the socket
// accepts at once, queues the rest here, and continues to read. A second goroutine sends the queue, and exits when it
// is empty.
//
// Replies and push messages (command.Pushes) must reach the client in order. Three rules ensure that:
//
//   - The connection's goroutine writes directly only while the queue is empty.
//   - A goroutine holds writeMu from before it picks the next piece or message until it has written it.
//   - Push messages are released under mu, in the same critical section that queues the replies before them.
type sender struct {
	writeMu sync.Mutex      // Held while writing to the socket. It is locked before mu.
	writer  nonblock.Writer // Guarded by writeMu.

	mu      sync.Mutex // Guards the next four fields.
	pieces  []piece    // The queue, oldest first.
	running bool       // A goroutine is sending the queue.
	broken  bool       // A write has failed.
	sent    int        // Grows whenever the socket accepts queued bytes.

	progress chan struct{} // Signals the connection's goroutine that the fields above have changed.
	stalled  bool          // No progress since sentSeen was read. Only the connection's goroutine uses it.
	sentSeen int           // The value of sent that the connection's goroutine saw last.
	routines sync.WaitGroup

	// Times in Unix milliseconds that other goroutines read. Each is 0 while its condition doesn't hold.
	writingSince atomic.Int64 // A blocking write is in progress.
	blockedSince atomic.Int64 // The connection's goroutine waits for the client to read.
	fullSince    atomic.Int64 // No more replies may be queued, and the client has read nothing.
}

// piece is a chunk of unsent replies.
type piece struct {
	b    []byte
	held int // Size of the underlying buffer, which is what the memory account counts.
}

// flush sends the session's buffered replies, and queues what the socket doesn't accept. It blocks only if too much is
// queued.
func (c *conn) flush() error {
	unsent, err := c.flushNoWait()
	if err != nil || !unsent {
		return err
	}
	return c.awaitQueueSpace()
}

// flushNoWait is flush without the blocking. It reports whether any replies are queued.
func (c *conn) flushNoWait() (unsent bool, err error) {
	if err := c.reportMemory(); err != nil {
		return false, err
	}
	if unsent, err = c.writeOrQueueReplies(); err != nil {
		return false, err
	}
	if c.session.Out.Reset(keepOutput) {
		// Memory use has only shrunk. If the connection was evicted, the goroutine that evicted it also closes it.
		_ = c.reportMemory()
	}
	return unsent, nil
}

// writeOrQueueReplies writes or queues the session's buffered replies, and reports whether any replies are queued.
func (c *conn) writeOrQueueReplies() (unsent bool, err error) {
	o, out := &c.out, c.session.Out
	left := false
	if o.writeMu.TryLock() { // Otherwise another write is in progress, and these replies are queued behind it.
		defer o.writeMu.Unlock()
		if !o.hasQueued() && out.Len() > 0 {
			n, err := c.tryWrite(out.Bytes())
			if err != nil {
				return false, err
			}
			c.session.Touch(time.Now())
			out.DiscardSent(n)
		}
		left = c.tls.hasUnsent()
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.broken {
		return false, errEvicted
	}
	if out.Len() > 0 || left {
		c.enqueue(out)
	}
	// No push message may follow a closing session's last reply, or interrupt an export.
	if closing, _ := c.session.Closing(); !closing && !c.session.SendsFile() {
		if p := c.session.PushQueue(); p != nil {
			p.ResumeDelivery()
		}
	}
	return len(o.pieces) > 0, nil
}

// tryWrite writes as much of b as the socket accepts without blocking, through TLS if needed. writeMu must be held.
func (c *conn) tryWrite(b []byte) (n int, err error) {
	switch {
	case c.stream != nil:
		return c.stream.TryWrite(b)
	case c.tls != nil:
		return c.tls.tryWrite(c.nc, b)
	}
	return c.out.writer.TryWrite(b)
}

// enqueue queues the buffered replies, and starts the goroutine that sends the queue if necessary. c.out.mu must be
// held.
func (c *conn) enqueue(out *command.Reply) {
	o, b := &c.out, out.Bytes()
	last := len(o.pieces) - 1
	switch {
	case last >= 0 && len(o.pieces[last].b)+len(b) <= min(cap(o.pieces[last].b), pieceBytes):
		o.pieces[last].b = append(o.pieces[last].b, b...)
	case len(b) >= takeBufferBytes:
		held := out.BufferBytes()
		o.pieces = append(o.pieces, piece{out.Take(), held})
		c.moveToUnsent(held)
	default:
		size := len(b)
		if last >= 0 { // The client is slow, so leave space for further replies.
			size = max(size, pieceBytes)
		}
		copied := append(make([]byte, 0, size), b...)
		o.pieces = append(o.pieces, piece{copied, size})
		c.server.addUnsent(c, size)
	}
	if !o.running {
		o.running = true
		o.routines.Go(func() {
			if c.sendQueued(nil) != nil {
				c.session.Close() // Wake the connection's goroutine, which may be waiting for input.
			}
		})
	}
}

// sendQueued sends the queued replies and then, if p isn't nil, the push messages, until nothing is left.
func (c *conn) sendQueued(p *command.Pushes) error {
	for {
		if more, err := c.sendNextQueued(p); !more {
			return err
		}
	}
}

func (c *conn) sendNextQueued(p *command.Pushes) (more bool, err error) {
	o := &c.out
	o.writeMu.Lock()
	defer o.writeMu.Unlock()
	defer o.notify()
	next, more := o.next(p)
	if !more {
		return false, nil
	}
	if next.held == 0 { // Only replies hold a buffer.
		defer c.chargePushWrite(time.Now(), len(next.b))
	}
	if c.routed {
		err = c.writeToRouter(&next)
	} else {
		err = c.write(next.b)
	}
	if err != nil {
		o.mu.Lock()
		o.broken, o.pieces = true, nil
		o.mu.Unlock()
	}
	c.server.addUnsent(c, -next.held)
	return err == nil, err
}

// writeToRouter writes a routed session's piece, and stops counting it chunk by chunk. Its Router counts the bytes as they arrive,
// possibly on this node, and reads a reply to its end without waiting for the client.
func (c *conn) writeToRouter(p *piece) error {
	for len(p.b) > writeChunk {
		if err := c.write(p.b[:writeChunk]); err != nil {
			return err
		}
		released := p.held / (len(p.b)/writeChunk + 1)
		c.server.addUnsent(c, -released)
		p.held -= released
		p.b = p.b[writeChunk:]
	}
	return c.write(p.b)
}

// next removes and returns the oldest queued replies or, if there are none, the next push message of p.
func (o *sender) next(p *command.Pushes) (next piece, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.pieces) > 0 {
		next = o.pieces[0]
		o.pieces[0] = piece{}
		if o.pieces = o.pieces[1:]; len(o.pieces) == 0 {
			o.pieces = nil
		}
		return next, true
	}
	if p == nil {
		o.running = false
		return piece{}, false
	}
	next.b = p.Take()
	return next, next.b != nil
}

// hasQueued reports whether any replies are queued.
func (o *sender) hasQueued() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.pieces) > 0
}

// idle reports whether the queue is empty and its goroutine has exited.
func (o *sender) idle() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.pieces) == 0 && !o.running
}

// notify wakes the connection's goroutine if it is waiting for the sender's progress.
func (o *sender) notify() {
	select {
	case o.progress <- struct{}{}:
	default:
	}
}

// write writes all of b, blocking as long as necessary, and records the progress after each chunk. writeMu must be
// held.
func (c *conn) write(b []byte) error {
	for first := true; first || len(b) > 0; first = false {
		n := min(len(b), writeChunk)
		c.out.writingSince.Store(time.Now().UnixMilli())
		err := c.tls.flush()
		if err == nil && n > 0 {
			_, err = c.nc.Write(b[:n])
		}
		c.out.writingSince.Store(0)
		if err != nil {
			return err
		}
		c.session.Touch(time.Now())
		c.out.mu.Lock()
		c.out.sent += max(n, 1)
		c.out.mu.Unlock()
		c.out.notify()
		b = b[n:]
	}
	return nil
}

// awaitQueueSpace applies backpressure while too many replies are queued. With more than aheadBytes queued, it waits as long
// as the client keeps reading. If the server's memory limit allows no more queuing, it waits until there is room. The
// server's periodic check closes a connection that makes no progress for too long.
func (c *conn) awaitQueueSpace() error {
	o := &c.out
	var t *time.Timer
	defer c.out.fullSince.Store(0)
	defer c.out.blockedSince.Store(0)
	for {
		o.mu.Lock()
		broken, taken, unsent := o.broken, o.sent, len(o.pieces) > 0
		o.mu.Unlock()
		if broken {
			return errEvicted
		}
		if taken != o.sentSeen {
			o.sentSeen, o.stalled = taken, false
			c.out.fullSince.Store(0)
		}
		ahead, room := c.server.unsentBytes(c)
		stillSending := o.stalled && !c.routed // A Router reads replies while it sends.
		if !unsent || room && (ahead <= aheadBytes || stillSending) {
			return nil
		}
		if !room && c.out.fullSince.Load() == 0 {
			c.out.fullSince.Store(time.Now().UnixMilli())
		}
		wait := aheadWait
		if o.stalled {
			wait = roomEvery
		}
		if t == nil {
			c.out.blockedSince.Store(time.Now().UnixMilli())
			t = time.NewTimer(wait)
			defer t.Stop()
		} else {
			t.Reset(wait)
		}
		select {
		case <-o.progress:
		case <-t.C:
			o.stalled = true
		}
	}
}

// finishSending waits until all queued replies are sent, and returns false if that fails. A connection that was evicted
// to free memory waits at most hangUpWait, because its queue no longer counts toward the memory limit.
func (c *conn) finishSending() bool {
	o := &c.out
	var late <-chan time.Time
	if c.mem.evicted.Load() {
		late = time.After(hangUpWait)
	}
	c.out.blockedSince.Store(time.Now().UnixMilli()) // Never reset, because the connection is closing.
	for {
		o.mu.Lock()
		broken, done := o.broken, len(o.pieces) == 0 && !o.running
		o.mu.Unlock()
		if broken || done {
			return !broken
		}
		select {
		case <-o.progress:
		case <-late:
			return false
		}
	}
}
