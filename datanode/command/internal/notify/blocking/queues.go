// Package blocking keeps the queues of clients that are blocked on keys, and decides which of them a batch serves. It
// executes no commands: its type parameter C is the caller's record of a blocked command.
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
//     (CancelAndWait).
//   - The other keys that a waiter writes, such as BLMOVE's destination, are locked too. A batch looks for such waiters
//     when it plans its locks (AppendDestinationLocks), and can't serve one that arrives later. That waiter retries its own
//     command and keeps its place: no other client that takes elements is served before it.
//   - A batch doesn't wait for a waiter that another batch has claimed for a different key, but goes on to the next one. The
//     skipped waiter retries its own command unless it is served. So a client that is blocked on several keys can be overtaken.
//   - A client stops waiting only while no batch is serving it. A timeout, CLIENT UNBLOCK or a closed connection
//     doesn't interrupt a claimed waiter. If the batch then fails, a timeout or a closed connection takes effect.
//   - A waiter's arguments may point into its connection's buffer, so the connection's goroutine waits until no batch uses
//     them (CancelAndWait).
//   - A waiter whose command has panicked is never again served by another session's batch. Otherwise every push to its
//     key would fail.
package blocking

import (
	"container/list"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
)

// Key is a key in one of a namespace's databases.
type Key struct {
	DB   int
	Name string
}

func (k Key) hash() uint64 { return store.HashKey(k.DB, []byte(k.Name)) }

// Queues holds the waiters of one shard. The zero value is ready for use.
type Queues[C any] struct {
	total  atomic.Int32 // Number of waiters. Most batches only check that it is zero.
	timed  atomic.Int32 // Number of waiters that have a timeout.
	movers atomic.Int32 // Number of waiters that write another key, as BLMOVE does.
	mu     sync.Mutex
	last   uint64
	keys   map[Key]*queue[C]
	ends   int // Number of keys with a waiter that must be woken if the key is deleted.
	// kinds counts the waiters of all keys by the data type that they wait for.
	kinds [store.TypesEnd]int
}

// Len returns the number of waiters.
func (q *Queues[C]) Len() int { return int(q.total.Load()) }

// HasDestinations reports whether a waiter writes another key, so that a batch must call AppendDestinationLocks.
func (q *Queues[C]) HasDestinations() bool { return q.movers.Load() > 0 }

// LenWithTimeout returns the number of waiters that have a timeout.
func (q *Queues[C]) LenWithTimeout() int { return int(q.timed.Load()) }

// CountKeys returns the number of keys that clients are blocked on, and how many of these keys have a waiter that must
// be woken if the key is deleted.
func (q *Queues[C]) CountKeys() (keys, gone int) {
	if q.total.Load() == 0 {
		return 0, 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.keys), q.ends
}

// Add appends a waiter to the queues of its keys. The caller holds the locks of these keys.
func (q *Queues[C]) Add(w *Waiter[C]) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.last++
	w.order = q.last
	if q.keys == nil {
		q.keys = make(map[Key]*queue[C])
	}
	for i, k := range w.keys {
		line := q.keys[k]
		if line == nil {
			line = new(queue[C])
			q.keys[k] = line
		}
		w.queueEntries[i] = line.PushBack(w)
		if line.updateCounts(w, 1); w.on.Gone && line.gone == 1 {
			q.ends++
		}
	}
	q.kinds[w.on.Type]++
	q.total.Add(1)
	if len(w.destinations) > 0 {
		q.movers.Add(1)
	}
	if !w.deadline.IsZero() {
		q.timed.Add(1)
	}
}

// dequeue removes a waiter from its queues and sets its final state. If the waiter was about to retry its command, that
// retry would also have served the waiters behind it. So dequeue tells the next waiters to retry instead. The caller
// holds q.mu.
func (q *Queues[C]) dequeue(w *Waiter[C], state State) {
	pass := w.state == Retrying || w.retry
	w.state = state
	for i, k := range w.keys {
		line := q.keys[k]
		line.Remove(w.queueEntries[i])
		if line.updateCounts(w, -1); w.on.Gone && line.gone == 0 {
			q.ends--
		}
		if line.Len() == 0 {
			delete(q.keys, k)
		}
		if pass {
			line.retryLeadingWaiters()
		}
	}
	q.kinds[w.on.Type]--
	q.total.Add(-1)
	if len(w.destinations) > 0 {
		q.movers.Add(-1)
	}
	if !w.deadline.IsZero() {
		q.timed.Add(-1)
	}
	w.wake()
	w.stopWatching()
}

// WakeForExpiredKeys is called after the background expiry has deleted keys. It wakes the blocked clients whose commands must
// react when one of these keys is deleted.
func (q *Queues[C]) WakeForExpiredKeys(swept *store.Swept) {
	if q.total.Load() == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range swept.Keys {
		line := q.keys[Key{swept.Database, string(swept.Keys[i].Key)}]
		if line == nil || line.gone == 0 || !swept.Keys[i].Gone {
			continue
		}
		for el := line.Front(); el != nil; el = el.Next() {
			if w := el.Value.(*Waiter[C]); w.on.Gone {
				w.requestRetry()
			}
		}
	}
}

// RetryAll makes blocked clients retry their commands after a restore has replaced their namespace's data. To preserve
// the clients' order, it wakes each key's queue only up to the first command that writes. The batch of that command
// then serves the rest of the queue.
func (q *Queues[C]) RetryAll() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, line := range q.keys {
		line.retryLeadingWaiters()
	}
}

// UnblockWhere calls Waiter.Unblock for the waiters whose commands match. match must not use the queues.
func (q *Queues[C]) UnblockWhere(refusal family.Error, match func(*C) bool) {
	var found []*Waiter[C]
	q.mu.Lock()
	for _, line := range q.keys {
		for el := line.Front(); el != nil; el = el.Next() {
			if w := el.Value.(*Waiter[C]); match(&w.Call) {
				found = append(found, w)
			}
		}
	}
	q.mu.Unlock()
	for _, w := range found {
		w.Unblock(refusal)
	}
}

// queue holds the waiters of one key in the order of their arrival, and counts them by what they wait for.
type queue[C any] struct {
	list.List     // The elements are *Waiter[C].
	movers    int // Number of waiters that write another key, as BLMOVE does.
	gone      int // Number of waiters that must be woken if the key is deleted.
	kinds     [store.TypesEnd]int
}

// updateCounts updates the queue's counters when a waiter is added (n is 1) or removed (n is -1).
func (q *queue[C]) updateCounts(w *Waiter[C], n int) {
	q.kinds[w.on.Type] += n
	if len(w.destinations) > 0 {
		q.movers += n
	}
	if w.on.Gone {
		q.gone += n
	}
}

// retryLeadingWaiters makes the clients that are blocked on a key retry, up to and including the first client whose command
// writes. The batch of a write serves the rest of the queue, but the batch of a read does not. The caller holds
// Queues.mu.
func (q *queue[C]) retryLeadingWaiters() {
	for el := q.Front(); el != nil; el = el.Next() {
		w := el.Value.(*Waiter[C])
		if w.requestRetry(); w.takes {
			return
		}
	}
}
