package command

import (
	"container/list"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
)

const errUnblockedBy = Error("UNBLOCKED client unblocked via CLIENT UNBLOCK")

// Blocked clients.
//
// BLPOP on an empty list waits until another client pushes. The simple way is to wake the blocked clients at that
// point, and let each retry its command. That isn't enough. Any other client can take the element between the push and
// the retry, so the client that came first may starve. All blocked clients wake up for a single element. And other
// clients can see an element that Redis would never have shown them.
//
// So the batch that writes a key serves the key's waiters. A blocking command that finds nothing enqueues its session
// as a waiter while it still holds the locks of its keys, so it can't miss a push. A batch that writes such a key calls
// the waiters' commands right after the writing command, in the order of their arrival and in the same transaction. No
// client sees the element in between. The push and the pop are one log entry, so a replica, or a node that restarts
// after a crash, has both or neither.
//
// A waiter's state goes from waiting to claimed (one batch has reserved it), to answered (its reply is buffered), to
// served (the batch is committed, and the client gets the reply). What must hold:
//
//   - A failed batch has served no waiter. Its waiters go back to waiting, and each retries its own command, because
//     the key may not be written again soon. If the batch is restarted at once, they don't retry, because a batch can't
//     serve a retrying waiter. If the batch's outcome is unknown, the waiters' connections are closed, because a retry
//     could take a second element.
//   - A served waiter gets that reply and no other, even if the batch that enqueued it has failed since
//     (servedMeanwhile).
//   - The other keys that a waiter writes, such as BLMOVE's destination, are locked too. A batch looks for such waiters
//     when it plans its locks (lockDestinations), and can't serve one that arrives later. That waiter retries its own
//     command and keeps its place: no other client that takes elements is served before it.
//   - A client stops waiting only while no batch is serving it. A timeout, CLIENT UNBLOCK or a closed connection
//     doesn't interrupt a claimed waiter. If the batch then fails, a timeout or a closed connection takes effect.
//   - A waiter's arguments point into its connection's buffer, so the connection's goroutine waits until no batch uses
//     them (stopWaiting).
//   - A waiter whose command has panicked is never again served by another session's batch. Otherwise every push to its
//     key would fail.
//
// This file has the queues of waiters. blocking_serve.go has the code that runs in the writing batch, and
// blocking_wait.go the code that runs on the blocked client's own goroutine.

// blockedClients holds the clients of one namespace that are blocked in a command such as BLPOP. Each is called a
// waiter.
type blockedClients struct {
	total atomic.Int32 // Number of waiters. Most batches only check that it is zero.
	timed atomic.Int32 // Number of waiters that have a timeout.
	mu    sync.Mutex
	last  uint64
	keys  map[dbKey]*waitQueue
	ends  int // Number of keys with a waiter that must be woken if the key is deleted.
	// kinds counts the waiters of all keys by the data type that they wait for.
	kinds [store.TypesEnd]int
}

// countKeys returns the number of keys that clients are blocked on, and how many of these keys have a waiter that must
// be woken if the key is deleted.
func (b *blockedClients) countKeys() (keys, gone int) {
	if b.total.Load() == 0 {
		return 0, 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.keys), b.ends
}

// waitQueue holds the waiters of one key in the order of their arrival, and counts them by what they wait for.
type waitQueue struct {
	list.List     // The elements are *waiter.
	movers    int // Number of waiters that write another key, as BLMOVE does.
	gone      int
	kinds     [store.TypesEnd]int
}

// count updates the queue's counters when a waiter is added (n is 1) or removed (n is -1).
func (q *waitQueue) count(w *waiter, n int) {
	q.kinds[w.on.Type] += n
	if len(w.destinations) > 0 {
		q.movers += n
	}
	if w.on.Gone {
		q.gone += n
	}
}

type dbKey struct {
	db  int
	key string
}

// waiter is a session that is blocked on keys, for example in BLPOP. The fields up to signal never change. The later
// fields, starting with batch, are guarded by in.mu. The exceptions are out and panicked, which only the batch that is
// serving the waiter may access.
type waiter struct {
	in           *blockedClients
	order        uint64
	session      *Session
	cmd          *command
	bytes        int
	args         [][]byte // They point into the connection's buffer, which isn't reused during the wait.
	on           family.On
	keys         []dbKey
	destinations []dbKey // Other keys that the command writes, such as BLMOVE's destination.
	queueEntries map[dbKey]*list.Element
	deadline     time.Time // Zero means no timeout.
	// signal wakes the waiter's goroutine, which then checks state and retry.
	signal chan struct{}
	// spent is the total execution time of the command's attempts, for the slow log. Only the goroutine that makes an
	// attempt writes it.
	spent time.Duration
	// retryAfter is On.Retry of the session's own latest attempt. Only that attempt writes it.
	retryAfter time.Duration

	batch           *scratch    // The last batch that reserved the waiter in order to serve it.
	skipped         bool        // Another batch could have served the waiter, but found it already answered.
	out             *Reply      // The reply that the serving batch has written.
	entry           logPosition // The log entry of the batch that served the waiter.
	unconfirmed     bool        // It is unknown whether that entry will be committed.
	dependsOn       uint64      // Index of the log entry that the reply depends on.
	state           waiterState
	cancelRequested bool  // The wait was cancelled while a batch had reserved the waiter. It ends unless that batch serves it.
	retry           bool  // The waiter must retry its own command, because a batch couldn't serve it.
	panicked        bool  // The command has panicked, so no other session's batch may call it.
	refusal         Error // The error to reply with, for example after CLIENT UNBLOCK ERROR.
	// onlyDue is set for a retry that only the On.Retry timer has caused. A write clears it if it stops serving a key's
	// queue at this waiter, because the retry must then go on to serve the waiters behind it.
	onlyDue bool
}

const (
	// waiterOverhead is the approximate memory that a waiter uses per key, in bytes, in addition to the key itself.
	waiterOverhead = 256
	// waiterLarge is the size in bytes above which a waiter's memory is counted as its client's buffers.
	waiterLarge = 64 << 10
)

type waiterState uint8

const (
	stateWaiting  waiterState = iota
	stateClaimed              // An uncommitted batch has reserved the waiter.
	stateAnswered             // An uncommitted batch has written the waiter's reply.
	stateTrying               // The waiter's own session is retrying the command.
	stateServed
	stateEnded // The wait has ended without the waiter being served.
)

// Block blocks the session on the keys in on. The calling command must have written neither rows nor a reply. Inside
// MULTI, Block replies at once that nothing was found.
func (c *Ctx) Block(on family.On) {
	s := c.Session
	switch {
	case c.waiter != nil:
		c.waiterNotServed = true
	case s.multi.running || !s.kind.mayBlock():
		on.None(c.Out)
	case !c.handle.Primary():
		c.Fail(errReadOnly)
	case s.block.waiter.Load() != nil:
		s.stop(waitKeys)
		s.block.waiter.Load().resumeWaiting(on.Retry)
	default:
		c.Tx.ChargeWorking(len(on.Keys) * waiterOverhead) // During the wait, this memory counts as the session's buffers.
		w := &waiter{
			in: &s.ns.state.blocked, session: s, cmd: find(c.ex.table.byName, c.Args[0]), args: c.Args, on: on,
			signal: make(chan struct{}, 1), retryAfter: on.Retry,
		}
		if on.Args != nil {
			w.args = on.Args
		}
		w.queueEntries = make(map[dbKey]*list.Element, len(on.Keys))
		for _, key := range on.Keys {
			k := dbKey{s.DB, string(key)}
			if _, twice := w.queueEntries[k]; !twice {
				w.queueEntries[k] = nil
				w.keys = append(w.keys, k)
			}
			w.bytes += len(key) + waiterOverhead
		}
		for _, key := range on.Also {
			w.destinations = append(w.destinations, dbKey{s.DB, string(key)})
		}
		if s.request.blockedFor(c.Env.Clock()); on.Timeout > 0 {
			w.deadline = s.request.blockedSince.Add(on.Timeout)
		}
		s.stop(waitKeys)
		s.block.waiter.Store(w)
		w.in.enqueue(w)
		c.ex.blocked.Add(1)
	}
}

// enqueue appends a waiter to the queues of its keys. The caller holds the locks of these keys.
func (b *blockedClients) enqueue(w *waiter) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last++
	w.order = b.last
	if b.keys == nil {
		b.keys = make(map[dbKey]*waitQueue)
	}
	for _, k := range w.keys {
		q := b.keys[k]
		if q == nil {
			q = new(waitQueue)
			b.keys[k] = q
		}
		w.queueEntries[k] = q.PushBack(w)
		if q.count(w, 1); w.on.Gone && q.gone == 1 {
			b.ends++
		}
	}
	b.kinds[w.on.Type]++
	b.total.Add(1)
	if !w.deadline.IsZero() {
		b.timed.Add(1)
	}
}

// dequeue removes a waiter from its queues and sets its final state. If the waiter was about to retry its command, that
// retry would also have served the waiters behind it. So dequeue tells the next waiters to retry instead. The caller
// holds b.mu.
func (b *blockedClients) dequeue(w *waiter, state waiterState) {
	pass := w.state == stateTrying || w.retry
	w.state = state
	for _, k := range w.keys {
		q := b.keys[k]
		q.Remove(w.queueEntries[k])
		if q.count(w, -1); w.on.Gone && q.gone == 0 {
			b.ends--
		}
		if q.Len() == 0 {
			delete(b.keys, k)
		}
		if pass {
			q.retryFirst()
		}
	}
	b.kinds[w.on.Type]--
	b.total.Add(-1)
	if !w.deadline.IsZero() {
		b.timed.Add(-1)
	}
	w.wake()
}

// beginDueRetry is called when On.Retry has passed. It reports whether the waiter may retry at once. If not, the waiter
// retries as soon as no batch is serving it.
func (w *waiter) beginDueRetry() bool {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	if w.state != stateWaiting || w.retry {
		w.retry = true
		return false
	}
	w.state, w.onlyDue = stateTrying, true
	return true
}

// requestRetry tells a waiter to retry its own command. The caller holds w.in.mu.
func (w *waiter) requestRetry() {
	if w.retry = true; w.state == stateWaiting {
		w.wake()
	}
}

// end cancels the wait, with refusal as the error reply. If the waiter is in stateWaiting, the wait ends at once, and
// end returns true. own is true if the caller is the waiter's own goroutine. In that case end also cancels a waiter
// that is retrying its command, and a waiter that a batch has reserved but does not serve in the end.
func (w *waiter) end(refusal Error, own bool) bool {
	b := w.in
	b.mu.Lock()
	defer b.mu.Unlock()
	switch w.state {
	case stateWaiting:
		w.refusal = refusal
		b.dequeue(w, stateEnded)
		return true
	case stateTrying:
		if own {
			b.dequeue(w, stateEnded)
		}
	case stateClaimed, stateAnswered:
		w.cancelRequested = w.cancelRequested || own
	}
	return false
}

// resumeWaiting lets other batches serve a waiter again after its own retry has found nothing. The caller holds the
// locks of the waiter's keys.
func (w *waiter) resumeWaiting(retryAfter time.Duration) {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	w.state, w.retryAfter = stateWaiting, retryAfter
}

// wake signals the waiter's goroutine without blocking.
func (w *waiter) wake() { wakeUp(w.signal) }

// wakeUp signals a channel of capacity 1 without blocking. Signals that arrive while one is pending are merged.
func wakeUp(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// noteExpired is called after the background expiry has deleted keys. It wakes the blocked clients whose commands must
// react when one of these keys is deleted.
func (b *blockedClients) noteExpired(swept *store.Swept) {
	if b.total.Load() == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range swept.Keys {
		q := b.keys[dbKey{swept.Database, string(swept.Keys[i].Key)}]
		if q == nil || q.gone == 0 || !swept.Keys[i].Gone {
			continue
		}
		for el := q.Front(); el != nil; el = el.Next() {
			if w := el.Value.(*waiter); w.on.Gone {
				w.requestRetry()
			}
		}
	}
}

// retryAll makes blocked clients retry their commands after a restore has replaced their namespace's data. To preserve
// the clients' order, it wakes each key's queue only up to the first command that writes. The batch of that command
// then serves the rest of the queue.
func (b *blockedClients) retryAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, q := range b.keys {
		q.retryFirst()
	}
}

// retryFirst makes the clients that are blocked on a key retry, up to and including the first client whose command
// writes. The batch of a write serves the rest of the queue, but the batch of a read does not. The caller holds
// blockedClients.mu.
func (q *waitQueue) retryFirst() {
	for el := q.Front(); el != nil; el = el.Next() {
		w := el.Value.(*waiter)
		if w.requestRetry(); w.cmd.Flags&family.FlagWrite != 0 {
			return
		}
	}
}
