package resp

import (
	"errors"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/forwarding/handoff"
	"github.com/atolldb/atoll/internal/host/machine"
)

// proxyLoop copies the bytes of many proxies (handoff.go). Its goroutine copies their input. Their replies are copied by the goroutine
// that reads them from the other node. Neither normally passes bytes to another goroutine, because the wakeup would cost more than the copy.
//
// A proxy's own goroutines pay for a wakeup, two reads and a write with every command of a client that doesn't pipeline. So each
// of them lends its direction to a loop, which reads or writes all ready sockets in batches. The goroutine sleeps until the loop
// meets something that it can't do at once: a full socket or link, a full buffer, an error, or the end. It then takes the
// direction back, does that step with blocking calls, and lends the direction again. What must hold:
//
//   - A loop never waits for a client or for another node, and it has no queue of bytes. It reads into the direction's own buffer,
//     and returns the part that it couldn't write. The goroutine writes that part before anything else is read, which keeps
//     the order and the back pressure.
//   - A loop uses a direction only while it holds the mutex under which the goroutine takes the direction back.
//   - The goroutine sleeps inside RawConn.Control, so the descriptor can't be closed and given to another client in the meantime.
//     Closing the socket waits for that call. Other goroutines therefore close the link first, which ends the sleep.
//   - Ready directions are served in turn, with less than one buffer each. A bulk transfer is left to its own goroutine, so it can't
//     starve other clients.
//   - Input passes through Link.TryQueue, which checks for a revocation.
//
// The event loops that execute commands would be the obvious place for this work. But they wait for this node's store, which a
// proxy doesn't need. They also block their thread in epoll_wait, so the replies would have to wake another thread.
type proxyLoop struct {
	input   inputLoop
	replies replyWriter
	running sync.WaitGroup
}

// proxyLoops holds a server's proxy loops, which start with its first proxy.
type proxyLoops struct {
	mu    sync.Mutex
	loops []*proxyLoop
	next  int // The index of the next proxy's loop.
}

// pick returns the loop for a new proxy, or nil if none can be started.
func (p *proxyLoops) pick(s *Server) *proxyLoop {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next == len(p.loops) {
		l, err := startProxyLoop(s)
		if err == nil {
			p.loops = append(p.loops, l)
		} else {
			s.Log.Debug("an event loop for proxies can't be started", "err", err)
			p.next = 0
		}
	}
	if len(p.loops) == 0 {
		return nil
	}
	l := p.loops[p.next]
	p.next = (p.next + 1) % s.Limits.Threads
	return l
}

// close stops the loops. All proxies must have ended.
func (p *proxyLoops) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	var closing sync.WaitGroup // io_destroy takes tens of milliseconds.
	for _, l := range p.loops {
		closing.Go(l.close)
	}
	closing.Wait()
}

func (l *proxyLoop) close() {
	l.input.poller.Wake()
	l.replies.batch.close()
	l.running.Wait()
	l.input.poller.Close()
}

func startProxyLoop(s *Server) (*proxyLoop, error) {
	poller, err := s.sockets.NewPoller(machine.EdgeTriggeredParking)
	if err != nil {
		return nil, err
	}
	l := &proxyLoop{input: inputLoop{poller: poller, lent: make(map[int32]*direction)}}
	l.input.batch.open(s)
	l.replies.batch.open(s)
	l.running.Go(l.input.run)
	return l, nil
}

// direction is the input or the replies of a proxy, which its goroutine can lend to a loop.
type direction struct {
	session *command.Session
	link    *handoff.Link
	socket  syscall.RawConn
	buf     []byte
	wake    chan struct{} // Makes the goroutine take the direction back.

	// The mutex of the loop's batch guards the other fields.
	lent bool
	fd   int
	rest []byte // The part of buf that the loop has read and not written.
	err  error  // The error that ends the direction after rest.
}

// borrower is the half of a proxyLoop that serves one kind of direction.
type borrower interface {
	// lend starts copying, and reports whether that has worked.
	lend(d *direction, fd int) bool
	// takeBack returns when the loop no longer uses the direction.
	takeBack(d *direction)
}

// inputCopier returns the loopCopier for the input of c. l may be nil.
func (l *proxyLoop) inputCopier(c *conn, link *handoff.Link, buf []byte) loopCopier {
	d := l.newDirection(c, link, buf)
	if d == nil {
		return copyNothing
	}
	c.mu.Lock()
	c.wakeLender = d.wake
	c.mu.Unlock()
	return func() ([]byte, error) { return d.lendTo(&l.input) }
}

// replyCopier returns the loopCopier for the replies to c. l may be nil.
func (l *proxyLoop) replyCopier(c *conn, link *handoff.Link, buf []byte) loopCopier {
	d := l.newDirection(c, link, buf)
	if d == nil {
		return copyNothing
	}
	link.AfterInputBatch(l.replies.flush) // This comes first, so that the replies of every post are flushed.
	link.OnInput(func() { l.replies.post(d) })
	return func() ([]byte, error) { return d.lendTo(&l.replies) }
}

// newDirection returns nil if there is no loop, or if the loop can't use the client's connection.
func (l *proxyLoop) newDirection(c *conn, link *handoff.Link, buf []byte) *direction {
	socket := c.server.sockets.RawConn(c.raw)
	if l == nil || socket == nil {
		return nil
	}
	return &direction{session: c.session, link: link, socket: socket, buf: buf, wake: make(chan struct{}, 1)}
}

// lendTo implements loopCopier.
func (d *direction) lendTo(loop borrower) (rest []byte, err error) {
	ended := d.link.InputContext()
	if ended.Err() != nil {
		return nil, nil
	}
	_ = d.socket.Control(func(fd uintptr) { // If the socket is closed, the goroutine's own call fails too.
		if !loop.lend(d, int(fd)) {
			return
		}
		select {
		case <-d.wake:
		case <-ended.Done():
		}
		loop.takeBack(d)
	})
	select {
	case <-d.wake: // The loop has given the direction back too. The signal must not end the next loan.
	default:
	}
	rest, err = d.rest, d.err
	d.rest, d.err = nil, nil
	return rest, err
}

// giveBack ends the loop's use of the direction, and leaves rest and then err to its goroutine.
func (d *direction) giveBack(rest []byte, err error) {
	d.lent = false
	d.rest, d.err = rest, err
	signal(d.wake)
}

// proxyBatch collects the socket reads or writes of a loop. list[i] belongs to the direction of[i].
type proxyBatch struct {
	mu      sync.Mutex // Held from the first add until the results have been handled.
	machine machine.Machine
	batcher *aioBatcher
	list    []socketIO
	of      []*direction
}

func (b *proxyBatch) open(s *Server) {
	b.machine = s.Machine
	if s.Machine.IsReal() {
		b.batcher, _ = openBatcher(s.Log) // A nil batcher makes one system call per transfer.
	}
}

func (b *proxyBatch) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.batcher.close()
}

func (b *proxyBatch) add(d *direction, bytes []byte) {
	b.list = append(b.list, socketIO{fd: d.fd, b: bytes})
	b.of = append(b.of, d)
}

// transfer makes the collected transfers, and passes each result to handle. call is SYS_READ or SYS_WRITE.
func (b *proxyBatch) transfer(call uintptr, handle func(*direction, socketIO)) {
	if len(b.list) == 0 {
		return
	}
	b.batcher.transfer(b.machine, call, b.list)
	now := time.Now()
	for i, t := range b.list {
		t.n = max(t.n, 0)
		if t.n > 0 {
			b.of[i].session.Touch(now)
		}
		handle(b.of[i], t)
	}
	clear(b.list)
	clear(b.of)
	b.list, b.of = b.list[:0], b.of[:0]
}

// inputLoop copies from clients' sockets to their links.
//
// The poller is edge-triggered, so the loop keeps a direction only while it knows that the socket is drained. Adding a socket
// reports the input that it already has.
type inputLoop struct {
	poller machine.Poller // The key of a socket is its descriptor. Wake stops the loop.
	batch  proxyBatch
	lent   map[int32]*direction // By key. batch.mu guards it.
	queued []*handoff.Link      // They have been given input in this iteration.
}

func (l *inputLoop) lend(d *direction, fd int) bool {
	l.batch.mu.Lock()
	defer l.batch.mu.Unlock()
	if l.poller.Add(fd, int32(fd)) != nil {
		return false
	}
	d.lent, d.fd = true, fd
	l.lent[int32(fd)] = d
	return true
}

func (l *inputLoop) takeBack(d *direction) {
	l.batch.mu.Lock()
	defer l.batch.mu.Unlock()
	delete(l.lent, int32(d.fd))
	_ = l.poller.Remove(d.fd) // This can't fail, because the descriptor is registered.
}

func (l *inputLoop) run() {
	defer l.batch.close()
	var events [loopEvents]machine.Event
	for iterations := 1; ; iterations++ {
		n := l.poller.Wait(events[:])
		for some := range slices.Chunk(events[:n], batchMax) {
			if stop := l.copy(some); stop {
				return
			}
		}
		for _, link := range l.queued { // The first call sends the input of all links to the same node.
			link.Flush()
		}
		clear(l.queued)
		l.queued = l.queued[:0]
		if iterations%yieldEvery == 0 {
			runtime.Gosched()
		}
	}
}

func (l *inputLoop) copy(events []machine.Event) (stop bool) {
	l.batch.mu.Lock()
	defer l.batch.mu.Unlock()
	for i := range events {
		e := &events[i]
		d := l.lent[e.Key()]
		switch {
		case e.Key() == machine.WakeKey:
			stop = true
		case d == nil || !d.lent:
		case e.HungUp(): // One event may announce both input and its end, and a read returns only the first.
			d.giveBack(nil, nil)
		default:
			l.batch.add(d, d.buf)
		}
	}
	l.batch.transfer(syscall.SYS_READ, l.handleRead)
	return stop
}

func (l *inputLoop) handleRead(d *direction, t socketIO) {
	input := t.b[:t.n]
	switch {
	case errors.Is(t.err, syscall.EAGAIN):
	case !harmless(t.err):
		d.giveBack(nil, t.err)
	case t.n == 0 || t.n == len(t.b): // The input has ended, or the socket may hold more.
		d.giveBack(input, nil)
	default:
		n, _ := d.link.TryQueue(input) // The goroutine's write gets the same error.
		l.queued = append(l.queued, d.link)
		if n < len(input) {
			d.giveBack(input[n:], nil)
		}
	}
}

// replyWriter copies from links to their clients' sockets. It has no goroutine: the reader of the connection to the other node
// collects the links that have replies, and writes them before it reads again.
type replyWriter struct {
	batch proxyBatch
	ready []*direction // Their links may have replies. batch.mu guards it.
}

func (w *replyWriter) lend(d *direction, fd int) bool {
	w.batch.mu.Lock()
	d.lent, d.fd = true, fd
	w.batch.mu.Unlock()
	w.post(d) // Replies may have arrived while the goroutine had the direction.
	w.flush()
	return true
}

func (w *replyWriter) takeBack(d *direction) {
	w.batch.mu.Lock()
	defer w.batch.mu.Unlock()
	d.lent = false
}

// post adds a direction to the next batch. The caller must call flush before it waits, unless the link has failed. That
// wakes the direction's goroutine anyway.
func (w *replyWriter) post(d *direction) {
	w.batch.mu.Lock()
	defer w.batch.mu.Unlock()
	if slices.Contains(w.ready, d) { // It has only one buffer.
		return
	}
	w.ready = append(w.ready, d)
	if len(w.ready) == batchMax {
		w.copy()
	}
}

func (w *replyWriter) flush() {
	w.batch.mu.Lock()
	defer w.batch.mu.Unlock()
	w.copy()
}

// copy serves the ready directions. batch.mu must be held.
func (w *replyWriter) copy() {
	for _, d := range w.ready {
		if !d.lent {
			continue
		}
		n, err := d.link.ReadArrived(d.buf)
		if err != nil || n == len(d.buf) { // The replies have ended, or the link may hold more.
			d.giveBack(d.buf[:n], err)
		} else if n > 0 {
			w.batch.add(d, d.buf[:n])
		}
	}
	clear(w.ready)
	w.ready = w.ready[:0]
	w.batch.transfer(syscall.SYS_WRITE, w.handleWrite)
}

func (w *replyWriter) handleWrite(d *direction, t socketIO) {
	if !harmless(t.err) {
		d.giveBack(nil, t.err)
	} else if t.n < len(t.b) {
		d.giveBack(t.b[t.n:], nil)
	}
}
