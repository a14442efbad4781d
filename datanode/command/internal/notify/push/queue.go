package push

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
)

// A client whose queue exceeds these limits is disconnected, so that a client that doesn't read can't harm others. They
// are those of Redis' default "client-output-buffer-limit pubsub 32mb 8mb 60".
const (
	// HardBytesMax is the maximum size of one client's queued messages.
	HardBytesMax = 32 << 20
	// SoftBytesMax is the size that a queue may exceed for at most softTimeMax.
	SoftBytesMax = 8 << 20
	softTimeMax  = 60 * time.Second
)

// chunkBytes is the size up to which small messages are combined into one write.
const chunkBytes = 16 << 10

// Queue is the receiving end of a Client. Either a separate writer goroutine sends its messages to the socket (Wait and
// Take), or the connection's event loop does (HandToEventLoop).
//
// To keep messages in order with replies, the queue is on hold while the session executes commands. A batch first moves
// the queued messages into the reply buffer, and later messages stay queued until the batch's replies were sent.
type Queue struct {
	account atomic.Pointer[Account]
	size    atomic.Int64  // The size of the queued messages, in bytes.
	ready   chan struct{} // Signals Wait that there may be messages, or that the queue is closed.

	notify func() // Called instead of signalling ready while detached is set.

	mu       sync.Mutex
	detached bool // The event loop sends the messages, instead of a writer goroutine.
	waiting  []*Message
	first    int // The index of the oldest message in waiting.
	held     bool
	overflow bool
	closed   bool
	since    time.Time // When the queue grew beyond SoftBytesMax; zero if it is smaller.
	sending  *Message  // The message that Take returned last, which is released at the next call.
	chunk    []byte    // The buffer in which Take combines small messages.
}

// newQueue returns an empty queue. It starts on hold, because the session may be executing a command.
func newQueue(account *Account, notify func()) *Queue {
	q := &Queue{notify: notify, ready: make(chan struct{}, 1), held: true}
	q.account.Store(account)
	account.adjustQueueCount(1)
	return q
}

// add queues a message. It returns false, and discards the whole queue, if the queue would exceed limit bytes or
// another limit (see full), or has overflowed before. The caller must then close the session.
func (q *Queue) add(m *Message, limit int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return true
	}
	if q.overflow || q.wouldExceedLimit(int64(m.size()), int64(limit)) {
		q.overflow = true
		q.discardAllLocked()
		return false
	}
	m.refs.Add(1)
	if q.first > 64 && q.first > len(q.waiting)/2 { // Reuse the slots of sent messages instead of growing the slice.
		n := copy(q.waiting, q.waiting[q.first:])
		clear(q.waiting[n:])
		q.waiting, q.first = q.waiting[:n], 0
	}
	q.waiting = append(q.waiting, m)
	q.size.Add(int64(m.size()))
	if !q.detached || len(q.waiting)-q.first == 1 {
		q.signal()
	}
	return true
}

// wouldExceedLimit reports whether n more bytes would exceed the hard limit, the soft limit for too long, or the session's share of
// the node's limit. The caller holds q.mu.
func (q *Queue) wouldExceedLimit(n, limit int64) bool {
	account := q.account.Load()
	n += q.size.Load()
	switch {
	case n > limit:
		return true
	case n <= SoftBytesMax:
		q.since = time.Time{}
	case q.since.IsZero():
		q.since = account.node.clock()
	case account.node.clock().Sub(q.since) > softTimeMax:
		return true
	}
	return account.exceedsShare(n, true)
}

// discardIfOverShare makes the queue overflow if it must yield its memory although it gets no messages, and reports whether it did.
func (q *Queue) discardIfOverShare() bool {
	size := q.size.Load()
	if size == 0 || !q.account.Load().exceedsShare(size, false) {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.overflow = true
	q.discardAllLocked()
	return true
}

// overSoftLimitTooLong reports whether the queue has exceeded SoftBytesMax for longer than softTimeMax.
func (q *Queue) overSoftLimitTooLong(now time.Time) bool {
	if q.size.Load() <= SoftBytesMax {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.since.IsZero() && now.Sub(q.since) > softTimeMax {
		q.overflow = true
	}
	return q.overflow
}

// Bytes returns the size of the queued messages. Any goroutine may call it.
func (q *Queue) Bytes() int { return int(q.size.Load()) }

// pop removes and returns the oldest message. The caller holds q.mu.
func (q *Queue) pop() *Message {
	m := q.waiting[q.first]
	q.waiting[q.first] = nil
	if q.first++; q.first == len(q.waiting) {
		q.first = 0
		if q.waiting = q.waiting[:0]; cap(q.waiting) > 64 {
			q.waiting = nil
		}
	}
	if left := q.size.Add(-int64(m.size())); left <= SoftBytesMax {
		q.since = time.Time{}
	}
	return m
}

// discardAllLocked drops all queued messages. The caller holds q.mu.
func (q *Queue) discardAllLocked() {
	for len(q.waiting) > 0 {
		q.pop().Release()
	}
}

// releaseSent releases the message that Take returned last. The caller holds q.mu.
func (q *Queue) releaseSent() {
	if q.sending != nil {
		q.sending.Release()
		q.sending = nil
	}
}

// signal wakes the writer goroutine or the event loop to send messages. The caller holds q.mu.
func (q *Queue) signal() {
	if q.detached {
		if !q.held { // While the session executes commands, messages are held back. Release signals later.
			q.notify()
		}
		return
	}
	select {
	case q.ready <- struct{}{}:
	default:
	}
}

// Wait blocks until Take may have something to return. It returns false after Close or HandToEventLoop.
func (q *Queue) Wait() bool {
	<-q.ready
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.closed && !q.detached
}

// HandToEventLoop hands the queue from the writer goroutine to the event loop. Wait returns false, and from now on the
// callback of Client.SetNotifyFunc is called when there are messages for Client.DrainAndPause.
func (q *Queue) HandToEventLoop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.detached {
		q.signal()
		q.detached = true
	}
}

// HandToWriter reverses HandToEventLoop: it hands the queue back to a writer goroutine that calls Wait and Take.
func (q *Queue) HandToWriter() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.detached = false
	q.signal()
}

// Take returns the next bytes to send, which are valid until the next call. It returns nil if there is nothing to send;
// call Wait then. The caller must prevent other writes to the connection until it has sent the bytes.
func (q *Queue) Take() []byte {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.releaseSent()
	if q.held || q.closed || q.detached || len(q.waiting) == 0 {
		q.chunk = nil
		return nil
	}
	m := q.pop()
	if len(q.waiting) == 0 || len(m.resp) >= chunkBytes/2 {
		q.sending = m
		return m.resp
	}
	q.chunk = q.chunk[:0]
	for {
		q.chunk = append(q.chunk, m.resp...)
		m.Release()
		if len(q.waiting) == 0 || len(q.chunk)+len(q.waiting[q.first].resp) > chunkBytes {
			return q.chunk
		}
		m = q.pop()
	}
}

// count returns the number of queued messages.
func (q *Queue) count() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting) - q.first
}

// drainAndPause moves at most limit queued messages to out, and keeps all other messages in the queue until ResumeDelivery.
func (q *Queue) drainAndPause(out *family.Reply, limit int) {
	q.mu.Lock()
	q.held = true
	list := q.waiting[q.first:]
	switch {
	case len(list) > limit:
		list = slices.Clone(list[:limit])
		q.waiting, q.first = slices.Clone(q.waiting[q.first+limit:]), 0
	case len(list) > 0:
		q.waiting, q.first, q.since = nil, 0, time.Time{}
	}
	q.mu.Unlock()
	for _, m := range list { // No lock may be held here: growing out can inspect all sessions to free memory.
		out.Raw(m.resp)
		q.size.Add(-int64(m.size()))
		m.Release()
	}
}

// ResumeDelivery lets queued messages be sent again. They are held back while the session executes commands, so call ResumeDelivery
// after the session's replies were sent.
func (q *Queue) ResumeDelivery() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.held = false
	if len(q.waiting) > 0 {
		q.signal()
	}
}

// Close drops the queued messages, and ends Wait and Take. It reports whether the queue has overflowed.
func (q *Queue) Close() (overflow bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.closed {
		q.closed = true
		q.account.Load().adjustQueueCount(-1)
	}
	q.discardAllLocked()
	q.releaseSent()
	q.detached = false
	q.signal()
	return q.overflow
}

// discardAll discards all queued messages.
func (q *Queue) discardAll() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.discardAllLocked()
}

// moveToAccount transfers the queue to another namespace's account. Messages that are already queued stay charged to
// the old account.
func (q *Queue) moveToAccount(to *Account) {
	if from := q.account.Load(); from != to {
		to.adjustQueueCount(1)
		q.account.Store(to)
		from.adjustQueueCount(-1)
	}
}

// hasUndelivered reports whether messages are waiting, or were dropped because too many were.
func (q *Queue) hasUndelivered() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.overflow || len(q.waiting) > 0
}
