package resp

import (
	"errors"
	"sync"
	"syscall"
	"time"

	"github.com/atolldb/atoll/datanode/command"
)

const (
	// takeBufferBytes is the size from which replies that wait stay in the buffer that they were written to; shorter ones are copied, so that the
	// buffer serves the next commands.
	takeBufferBytes = 1 << 20
	// pieceBytes is the room that short replies share which wait.
	pieceBytes = 64 << 10
	// aheadBytes is how far commands run ahead of a peer that reads: beyond it they wait for the peer, unless it takes nothing for
	// aheadWait.
	aheadBytes = 1 << 20
	aheadWait  = 10 * time.Millisecond
	// roomEvery is how often a connection without room looks whether others have made some.
	roomEvery = 100 * time.Millisecond
)

// sender is what a connection has to send and its peer has not taken.
//
// Clients send whole pipelines before they read the first reply. If the connection's goroutine waited for the peer then, the peer would
// wait for it, both for ever. So that goroutine gives the socket what it takes at once, leaves the rest here, and goes on reading. Another
// goroutine sends what waits, and ends when nothing does.
//
// The order of what is sent must be that in which it was written, and messages of others (command.Pushes) stand between the replies. So
// the connection's goroutine writes to the socket itself only while nothing waits, and whoever takes the next piece, or a message, holds
// writeMu from before it chooses until that is written. Messages are released under mu, in the same step in which the replies before them
// are queued.
type sender struct {
	writeMu sync.Mutex        // of whoever writes to the peer; taken before mu
	writer  nonblockingWriter // under writeMu

	mu      sync.Mutex // guards what follows
	pieces  []piece    // oldest first
	running bool       // a goroutine sends them
	broken  bool       // the peer takes nothing any more
	sent    int        // bytes that the peer has taken of what waited

	progress chan struct{} // holds an element after any of this has changed; the connection's goroutine waits for it
	stalled  bool          // the peer has taken nothing since seen; that goroutine's own
	sentSeen int           // of taken
	routines sync.WaitGroup
}

// piece is a part of the replies.
type piece struct {
	b    []byte
	held int // bytes of memory that it is a part of
}

// nonblockingWriter is a write that doesn't wait. It is a struct so that trying allocates nothing.
type nonblockingWriter struct {
	raw syscall.RawConn // nil: the connection has none
	do  func(fd uintptr) bool
	b   []byte
	n   int
	err error
}

// init makes the attempts those of a connection.
func (a *nonblockingWriter) init(nc any) {
	a.raw = nil
	if sc, ok := nc.(syscall.Conn); ok {
		a.raw, _ = sc.SyscallConn()
	}
	if a.do == nil {
		a.do = a.write
	}
}

func (a *nonblockingWriter) write(fd uintptr) bool {
	for {
		a.n, a.err = syscall.Write(int(fd), a.b)
		if !errors.Is(a.err, syscall.EINTR) {
			return true
		}
	}
}

// offer writes as much of b as the socket takes at once.
func (a *nonblockingWriter) offer(b []byte) (n int, err error) {
	if a.raw == nil || len(b) == 0 {
		return 0, nil
	}
	a.b = b
	err = a.raw.Write(a.do)
	a.b = nil
	switch {
	case err != nil:
		return 0, err
	case errors.Is(a.err, syscall.EAGAIN):
		return 0, nil
	}
	return max(a.n, 0), a.err
}

// flush sends what is buffered. What the peer doesn't take at once waits, and only if that is too much, so does the caller.
func (c *conn) flush() error {
	unsent, err := c.flushNoWait()
	if err != nil || !unsent {
		return err
	}
	return c.awaitRoom()
}

// flushNoWait is flush, but waits for nothing: it reports whether any replies do.
func (c *conn) flushNoWait() (unsent bool, err error) {
	if err := c.account(); err != nil {
		return false, err
	}
	if unsent, err = c.send(); err != nil {
		return false, err
	}
	if c.session.Out.Reset(keepOutput) {
		_ = c.account() // of less; one that was cut ends by itself
	}
	return unsent, nil
}

// send gives the peer what is buffered, and reports whether any of it waits.
func (c *conn) send() (unsent bool, err error) {
	o, out := &c.out, c.session.Out
	left := false
	if o.writeMu.TryLock() { // else a piece is being written, and this comes behind
		defer o.writeMu.Unlock()
		if !o.hasQueued() && out.Len() > 0 {
			n, err := c.offer(out.Bytes())
			if err != nil {
				return false, err
			}
			c.session.Touch(time.Now())
			out.Skip(n)
			left = c.tls != nil && len(c.tls.rest) > 0
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.broken {
		return false, errEvicted
	}
	if out.Len() > 0 || left {
		c.enqueue(out)
	}
	if closing, _ := c.session.Closing(); !closing { // else that was its last word
		if p := c.session.Pushes(); p != nil {
			p.Release()
		}
	}
	return len(o.pieces) > 0, nil
}

// offer gives the peer as much of b as it takes at once. writeMu is held.
func (c *conn) offer(b []byte) (n int, err error) {
	if c.tls != nil {
		return c.tls.offer(c.nc, b)
	}
	return c.out.writer.offer(b)
}

// enqueue has the buffered replies wait. The sender's lock is held.
func (c *conn) enqueue(out *command.Reply) {
	o, b := &c.out, out.Bytes()
	last := len(o.pieces) - 1
	switch {
	case last >= 0 && len(o.pieces[last].b)+len(b) <= min(cap(o.pieces[last].b), pieceBytes):
		o.pieces[last].b = append(o.pieces[last].b, b...)
	case len(b) >= takeBufferBytes:
		held := out.Held()
		o.pieces = append(o.pieces, piece{out.Take(), held})
		c.server.addUnsent(c, held)
	default:
		size := len(b)
		if last >= 0 { // it is a slow one: more will come
			size = max(size, pieceBytes)
		}
		kept := append(make([]byte, 0, size), b...)
		o.pieces = append(o.pieces, piece{kept, cap(kept)})
		c.server.addUnsent(c, cap(kept))
	}
	if !o.running {
		o.running = true
		o.routines.Go(func() {
			if c.deliver(nil) != nil {
				c.session.Close() // its own goroutine may wait for commands
			}
		})
	}
}

// deliver sends what waits, and then what others send the session, if there is p, until there is nothing more.
func (c *conn) deliver(p *command.Pushes) error {
	for {
		if more, err := c.deliverNext(p); !more {
			return err
		}
	}
}

func (c *conn) deliverNext(p *command.Pushes) (more bool, err error) {
	o := &c.out
	o.writeMu.Lock()
	defer o.writeMu.Unlock()
	defer o.notify()
	next, more := o.next(p)
	if !more {
		return false, nil
	}
	if err = c.write(next.b); err != nil {
		o.mu.Lock()
		o.broken, o.pieces = true, nil
		o.mu.Unlock()
	}
	c.server.addUnsent(c, -next.held)
	return err == nil, err
}

// next takes the piece that is to be sent next: replies, and where none wait a message out of turn.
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

// hasQueued reports whether any replies do.
func (o *sender) hasQueued() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.pieces) > 0
}

// idle reports whether nothing waits, and nobody sends.
func (o *sender) idle() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.pieces) == 0 && !o.running
}

// notify has the connection's goroutine look again.
func (o *sender) notify() {
	select {
	case o.progress <- struct{}{}:
	default:
	}
}

// write writes b as one piece, and waits for the peer. writeMu is held.
func (c *conn) write(b []byte) error {
	for first := true; first || len(b) > 0; first = false {
		n := min(len(b), writeChunk)
		c.writing.Store(time.Now().UnixMilli())
		err := c.tls.finish()
		if err == nil && n > 0 {
			_, err = c.nc.Write(b[:n])
		}
		c.writing.Store(0)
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

// awaitRoom waits while more replies wait than may: a while, for a peer that reads, and as long as it takes where there is no room for
// more. The sweep ends a connection for which that takes too long.
func (c *conn) awaitRoom() error {
	o := &c.out
	var t *time.Timer
	defer c.crowded.Store(0)
	defer c.awaits.Store(0)
	for {
		o.mu.Lock()
		broken, taken, unsent := o.broken, o.sent, len(o.pieces) > 0
		o.mu.Unlock()
		if broken {
			return errEvicted
		}
		if taken != o.sentSeen {
			o.sentSeen, o.stalled = taken, false
			c.crowded.Store(0)
		}
		ahead, room := c.server.unsent(c)
		if !unsent || room && (ahead <= aheadBytes || o.stalled) {
			return nil
		}
		if !room && c.crowded.Load() == 0 {
			c.crowded.Store(time.Now().UnixMilli())
		}
		wait := aheadWait
		if o.stalled {
			wait = roomEvery
		}
		if t == nil {
			c.awaits.Store(time.Now().UnixMilli())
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

// finishSending returns once the peer has taken everything, which it reports, or takes nothing any more. One that was cut for what it has
// caused itself has hangUpWait for that: what it holds is on no account, and as long as it is there others have less.
func (c *conn) finishSending() bool {
	o := &c.out
	var late <-chan time.Time
	if c.evicted.Load() {
		late = time.After(hangUpWait)
	}
	c.awaits.Store(time.Now().UnixMilli()) // to its end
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
