package command

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A session whose message queue exceeds these limits is closed, so that a client that doesn't read can't harm others.
// The hard and soft limits are those of Redis' default "client-output-buffer-limit pubsub 32mb 8mb 60".
const (
	// pushBytesHard is the maximum size of one session's queued out-of-band messages, in bytes.
	pushBytesHard = 32 << 20
	// pushBytesSoft is the size that a queue may exceed for at most pushSoftFor.
	pushBytesSoft = 8 << 20
	pushSoftFor   = 60 * time.Second
	// The push queues of all sessions together may use 1/pushShare of the client-memory setting. Beyond that, a session
	// is closed if it uses more than the average allowance per session, and its namespace uses more than the average
	// allowance per namespace.
	pushShare = 4
	// messageOverhead is the estimated memory of a message without its contents, in bytes.
	messageOverhead = 64
	// pushChunk is the size up to which small messages are combined into one write, in bytes.
	pushChunk = 16 << 10
)

// pushAccount counts the queued out-of-band messages of a namespace or, if node is nil, of the whole node.
type pushAccount struct {
	bytes      atomic.Int64 // The size of the messages. A message in several queues counts once.
	queues     atomic.Int64 // The number of sessions that have a queue.
	namespaces atomic.Int64 // In the node's account only: the number of namespaces that have queues.
	node       *pushAccount
}

func (a *pushAccount) addBytes(bytes int) {
	a.bytes.Add(int64(bytes))
	a.node.bytes.Add(int64(bytes))
}

// join counts a new queue if by is 1, and a removed queue if by is -1.
func (a *pushAccount) join(by int64) {
	n := a.queues.Add(by)
	a.node.queues.Add(by)
	switch {
	case by > 0 && n == 1:
		a.node.namespaces.Add(1)
	case by < 0 && n == 0:
		a.node.namespaces.Add(-1)
	}
}

// message is an encoded out-of-band message. It is reference-counted, so that many sessions' queues can share it.
type message struct {
	resp []byte
	of   *pushAccount
	refs atomic.Int32
}

// newMessage returns a message with one reference, which the caller must release.
func newMessage(of *pushAccount, resp []byte) *message {
	m := &message{resp: resp, of: of}
	m.refs.Store(1)
	of.addBytes(m.size())
	return m
}

func (m *message) size() int { return len(m.resp) + messageOverhead }

func (m *message) release() {
	if m.refs.Add(-1) == 0 {
		m.of.addBytes(-m.size())
	}
}

// messageForms holds the two forms of a message, such as its RESP2 and RESP3 encodings. A form is nil until a receiver
// needs it.
type messageForms [2]*message

func (f *messageForms) release() {
	for _, m := range f {
		if m != nil {
			m.release()
		}
	}
}

// Pushes is a session's queue of out-of-band messages: pub/sub messages, invalidations and MONITOR lines. Any goroutine
// may add a message, and never blocks. Either a separate writer goroutine sends the messages (Wait and Take), or the
// connection's event loop does (Leave).
//
// To keep messages in order with replies, the queue is on hold while the session executes commands. A batch first moves
// the queued messages into the reply buffer, and later messages stay queued until the batch's replies were sent.
type Pushes struct {
	proto atomic.Int32 // The session's RESP version.
	of    atomic.Pointer[pushAccount]
	size  atomic.Int64 // The size of the queued messages, in bytes.
	bound *atomic.Int64
	clock func() time.Time
	ready chan struct{} // Signals Wait that there may be messages, or that the queue is closed.

	notify func() // Called instead of signalling ready while detached is set.

	mu       sync.Mutex
	detached bool // The event loop sends the messages, instead of a writer goroutine.
	waiting  []*message
	first    int // The index of the oldest message in waiting.
	held     bool
	overflow bool
	closed   bool
	since    time.Time // When the queue grew beyond pushBytesSoft; zero if it is smaller.
	sending  *message  // The message that Take returned last, which is released at the next call.
	chunk    []byte    // The buffer in which Take combines small messages.
}

// newPushes returns an empty queue. It starts on hold, because the session may be executing a command. bound points to
// the client-memory setting.
func newPushes(of *pushAccount, bound *atomic.Int64, clock func() time.Time, notify func()) *Pushes {
	p := &Pushes{notify: notify, ready: make(chan struct{}, 1), bound: bound, clock: clock, held: true}
	p.of.Store(of)
	of.join(1)
	return p
}

// add queues a message. It returns false, and discards the whole queue, if the queue would exceed limit bytes or
// another limit (see full), or has overflowed before. The caller must then close the session.
func (p *Pushes) add(m *message, limit int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return true
	}
	if p.overflow || p.full(int64(m.size()), int64(limit)) {
		p.overflow = true
		p.discard()
		return false
	}
	m.refs.Add(1)
	if p.first > 64 && p.first > len(p.waiting)/2 { // Reuse the slots of sent messages instead of growing the slice.
		n := copy(p.waiting, p.waiting[p.first:])
		clear(p.waiting[n:])
		p.waiting, p.first = p.waiting[:n], 0
	}
	p.waiting = append(p.waiting, m)
	p.size.Add(int64(m.size()))
	if !p.detached || len(p.waiting)-p.first == 1 {
		p.signal()
	}
	return true
}

// full reports whether n more bytes would exceed the hard limit, the soft limit for too long, or the session's share of
// the node's limit. The caller holds p.mu.
func (p *Pushes) full(n, limit int64) bool {
	n += p.size.Load()
	switch {
	case n > limit:
		return true
	case n <= pushBytesSoft:
		p.since = time.Time{}
	case p.since.IsZero():
		p.since = p.clock()
	case p.clock().Sub(p.since) > pushSoftFor:
		return true
	}
	share, of := p.bound.Load()/pushShare, p.of.Load()
	return of.node.bytes.Load() > share && of.bytes.Load() > share/max(1, of.node.namespaces.Load()) && n > share/max(1, of.node.queues.Load())
}

// late reports whether the queue has exceeded pushBytesSoft for longer than pushSoftFor.
func (p *Pushes) late(now time.Time) bool {
	if p.size.Load() <= pushBytesSoft {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.since.IsZero() && now.Sub(p.since) > pushSoftFor {
		p.overflow = true
	}
	return p.overflow
}

// Held returns the size of the queued messages in bytes. Any goroutine may call it.
func (p *Pushes) Held() int { return int(p.size.Load()) }

// pop removes and returns the oldest message. The caller holds p.mu.
func (p *Pushes) pop() *message {
	m := p.waiting[p.first]
	p.waiting[p.first] = nil
	if p.first++; p.first == len(p.waiting) {
		p.first = 0
		if p.waiting = p.waiting[:0]; cap(p.waiting) > 64 {
			p.waiting = nil
		}
	}
	if left := p.size.Add(-int64(m.size())); left <= pushBytesSoft {
		p.since = time.Time{}
	}
	return m
}

// discard drops all queued messages. The caller holds p.mu.
func (p *Pushes) discard() {
	for len(p.waiting) > 0 {
		p.pop().release()
	}
}

// sent releases the message that Take returned last. The caller holds p.mu.
func (p *Pushes) sent() {
	if p.sending != nil {
		p.sending.release()
		p.sending = nil
	}
}

// signal wakes the writer goroutine or the event loop to send messages. The caller holds p.mu.
func (p *Pushes) signal() {
	if p.detached {
		if !p.held { // While the session executes commands, messages are held back. Release signals later.
			p.notify()
		}
		return
	}
	wakeUp(p.ready)
}

// Wait blocks until Take may have something to return. It returns false after Close or Leave.
func (p *Pushes) Wait() bool {
	<-p.ready
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.closed && !p.detached
}

// Leave hands the queue from the writer goroutine to the event loop. Wait returns false, and from now on the OnPushes
// callback is called when there are messages for TakePushes.
func (p *Pushes) Leave() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.detached {
		p.signal()
		p.detached = true
	}
}

// Attend reverses Leave: it hands the queue back to a writer goroutine that calls Wait and Take.
func (p *Pushes) Attend() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.detached = false
	p.signal()
}

// Take returns the next bytes to send, which are valid until the next call. It returns nil if there is nothing to send;
// call Wait then. The caller must prevent other writes to the connection until it has sent the bytes.
func (p *Pushes) Take() []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sent()
	if p.held || p.closed || p.detached || len(p.waiting) == 0 {
		p.chunk = nil
		return nil
	}
	m := p.pop()
	if len(p.waiting) == 0 || len(m.resp) >= pushChunk/2 {
		p.sending = m
		return m.resp
	}
	p.chunk = p.chunk[:0]
	for {
		p.chunk = append(p.chunk, m.resp...)
		m.release()
		if len(p.waiting) == 0 || len(p.chunk)+len(p.waiting[p.first].resp) > pushChunk {
			return p.chunk
		}
		m = p.pop()
	}
}

// count returns the number of queued messages. p may be nil.
func (p *Pushes) count() int {
	if p == nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.waiting) - p.first
}

// hold moves the queued messages to out, and keeps later messages in the queue until Release.
func (p *Pushes) hold(out *Reply) { p.write(out, math.MaxInt) }

// write moves at most limit queued messages to out, and keeps all other messages in the queue until Release.
func (p *Pushes) write(out *Reply, limit int) {
	p.mu.Lock()
	p.held = true
	list := p.waiting[p.first:]
	switch {
	case len(list) > limit:
		list = slices.Clone(list[:limit])
		p.waiting, p.first = slices.Clone(p.waiting[p.first+limit:]), 0
	case len(list) > 0:
		p.waiting, p.first, p.since = nil, 0, time.Time{}
	}
	p.mu.Unlock()
	for _, m := range list { // No lock may be held here: growing out can inspect all sessions to free memory.
		out.Raw(m.resp)
		p.size.Add(-int64(m.size()))
		m.release()
	}
}

// Release lets queued messages be sent again. They are held back while the session executes commands, so call Release
// after the session's replies were sent.
func (p *Pushes) Release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held = false
	if len(p.waiting) > 0 {
		p.signal()
	}
}

// Close drops the queued messages, and ends Wait and Take. It reports whether the queue has overflowed.
func (p *Pushes) Close() (overflow bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		p.closed = true
		p.of.Load().join(-1)
	}
	p.discard()
	p.sent()
	p.detached = false
	p.signal()
	return p.overflow
}

// drop discards all queued messages.
func (p *Pushes) drop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.discard()
}

// move transfers the queue to another namespace's account. Messages that are already queued stay charged to the old
// account.
func (p *Pushes) move(to *pushAccount) {
	if from := p.of.Load(); from != to {
		to.join(1)
		p.of.Store(to)
		from.join(-1)
	}
}

// pushState is a session's side of out-of-band messages: pub/sub, invalidations and MONITOR.
type pushState struct {
	queue      atomic.Pointer[Pushes] // Nil until the session first needs it.
	notify     func()                 // Tells the connection to check the queue. Set by OnPushes.
	monitoring atomic.Bool
	tooSlow    atomic.Bool // The session was closed because too much was queued for it.
	ending     atomic.Bool // The connection is closing, so queued messages may never be sent.
}

// release lets messages be delivered while the session waits. All its replies must have been sent.
func (p *pushState) release() {
	if q := p.queue.Load(); q != nil {
		q.Release()
	}
}

// Pushes returns the session's queue of out-of-band messages, or nil if it has never needed one. Once created, the
// queue is never replaced. Any goroutine may call Pushes.
func (s *Session) Pushes() *Pushes { return s.push.queue.Load() }

// TakePushes moves the queued messages to the session's reply buffer, and reports whether there were any. It must not
// run concurrently with the session's commands.
func (s *Session) TakePushes() bool {
	p := s.Pushes()
	if p == nil || p.Held() == 0 {
		return false
	}
	p.hold(s.Out)
	return true
}

// OnPushes sets a callback that tells the connection to check its message queue. It is called when another session has
// created the queue, and when messages arrive after Pushes.Leave. It runs under locks, including key locks, so it must
// not block.
func (s *Session) OnPushes(notify func()) { s.push.notify = notify }

// pushesFor returns the session's queue of push messages, and creates the queue if necessary. New messages are charged
// to the session's current namespace. Only the goroutine that executes the session's commands may call it.
func (c *Ctx) pushesFor() *Pushes {
	s := c.Session
	p := s.Pushes()
	if p == nil {
		return c.ex.pushesOf(s, &c.hub().account, int32(s.Out.Proto()))
	}
	p.move(&c.hub().account)
	return p
}

// pushesOf creates the session's message queue. If another goroutine has just created one, it returns that queue.
func (e *Executor) pushesOf(s *Session, of *pushAccount, proto int32) *Pushes {
	p := newPushes(of, &e.Edge().MemoryBytes, e.env.Clock, s.push.notify)
	p.proto.Store(proto)
	if s.push.queue.CompareAndSwap(nil, p) {
		return p
	}
	p.Close()
	return s.Pushes()
}

// forcePushes creates a message queue for a session on behalf of another session, such as one that redirects
// invalidations to it. It returns nil for a RESP2 session, whose client could not tell messages from replies.
func (e *Executor) forcePushes(s *Session, of *pushAccount) *Pushes {
	proto := func() int32 {
		s.info.mu.Lock()
		defer s.info.mu.Unlock()
		return int32(s.info.proto)
	}
	if proto() < 3 {
		return nil
	}
	p := e.pushesOf(s, of, 3)
	p.proto.Store(proto()) // The session may have changed its protocol before the queue existed.
	if e.sessions.find(s.ID) == nil {
		p.Close() // The session has ended in the meantime.
	}
	if s.push.notify != nil {
		s.push.notify()
	}
	return p
}
