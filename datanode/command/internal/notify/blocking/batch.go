package blocking

import (
	"cmp"
	"errors"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
)

// Batch is the side of a batch that writes keys: it collects the keys that clients are blocked on, and serves these
// clients. The zero value is ready for use, and so is a Batch after WakeServed or UnclaimServed.
type Batch[C any] struct {
	examined    *Waiter[C]   // The claimed waiter that is not in served. Any read may panic, and must not leave it claimed.
	ready       []Key        // Keys that the batch has written and that clients are blocked on.
	begun       int          // Number of keys in ready whose waiters are being or have been served.
	served      []*Waiter[C] // Waiters that get their replies if the batch commits.
	servedBytes int          // The total size of these replies.
	// drained has each On.Group that has found nothing in the key that is being served. Without it, each XADD would execute
	// the command of every idle worker.
	drained map[string]bool
}

// HasReadyKeys reports whether Serve has anything to do.
func (b *Batch[C]) HasReadyKeys() bool { return len(b.ready) > 0 }

// MarkWrittenKeysReady is called after a client's command that may have written the keys. own is that client's waiter, if the
// command was a retry, or nil.
func (b *Batch[C]) MarkWrittenKeysReady(q *Queues[C], tx *store.Tx, own *Waiter[C], keys []Key) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if own != nil && own.onlyDue && own.state == Waiting {
		return // A timed retry has found nothing. If it retried the other waiters too, idle waiters would cost quadratic time.
	}
	for _, k := range keys {
		b.markReady(q, tx, k)
	}
}

// MarkDestinationsReady is called after the batch has executed a waiter's command. Only its destination keys can have become ready.
func (b *Batch[C]) MarkDestinationsReady(tx *store.Tx, w *Waiter[C]) {
	b.MarkWrittenKeysReady(w.in, tx, nil, w.destinations)
}

// MarkAllServableKeysReady is called after a command that may have written any key. The keys are served in the order of the arrival
// of their first waiters.
func (b *Batch[C]) MarkAllServableKeysReady(q *Queues[C], tx *store.Tx) {
	q.mu.Lock()
	defer q.mu.Unlock()
	before := len(b.ready)
	for k := range q.keys {
		b.markReady(q, tx, k)
	}
	slices.SortStableFunc(b.ready[before:], func(x, y Key) int { return cmp.Compare(q.firstArrival(x), q.firstArrival(y)) })
}

// markReady adds a key to b.ready if clients are blocked on the key and it may be able to serve them. As in Redis, a
// key is added as soon as it has a type that any blocked client waits for, even a client that is blocked on another
// key. This only determines the order in which keys are served. The key's type at the end of the transaction decides
// which clients are served. The caller holds q.mu.
func (b *Batch[C]) markReady(q *Queues[C], tx *store.Tx, k Key) {
	line := q.keys[k]
	if line == nil || slices.Contains(b.ready[b.begun:], k) { // A key that was already served may be added again.
		return
	}
	if t, exists := typeOf(tx, k); line.gone > 0 || exists && q.kinds[t] > 0 {
		b.ready = append(b.ready, k)
	}
}

func typeOf(tx *store.Tx, k Key) (t store.Type, exists bool) {
	row, exists := tx.Get(tx.DB(k.DB), []byte(k.Name))
	return row.Type, exists
}

// firstArrival returns the arrival number of a key's first waiter, or 0 if the key no longer has waiters. The caller holds
// q.mu.
func (q *Queues[C]) firstArrival(k Key) uint64 {
	if line := q.keys[k]; line != nil {
		return line.Front().Value.(*Waiter[C]).order
	}
	return 0
}

// destinationWaitersMax is the maximum number of blocked commands, such as BLMOVE, whose destination keys one batch
// locks. The batch can't serve further such commands, so their own sessions retry them.
const destinationWaitersMax = 64

// AppendDestinationLocks extends hashes, the locks of a batch that writes keys, and overwrites keys. If a BLMOVE or a similar
// command is blocked on one of the keys, serving that command also writes its destination key, so that key must be locked
// too. Further clients may be blocked on the destination, so the search is repeated from there.
func (q *Queues[C]) AppendDestinationLocks(hashes []uint64, keys []Key) []uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	keys = slices.DeleteFunc(keys, func(k Key) bool { return q.keys[k] == nil })
	examined := 0
	for i := 0; i < len(keys); i++ {
		line := q.keys[keys[i]]
		if line == nil || line.movers == 0 {
			continue
		}
		for el := line.Front(); el != nil && examined < destinationWaitersMax; el = el.Next() {
			examined++
			for _, k := range el.Value.(*Waiter[C]).destinations {
				if !slices.Contains(keys, k) {
					keys, hashes = append(keys, k), append(hashes, k.hash())
				}
			}
		}
	}
	return hashes
}

// Server executes blocked commands for a batch.
type Server[C any] struct {
	Tx       *store.Tx
	Own      *Waiter[C] // The waiter of the client that has written the keys, or nil. It isn't served.
	BytesMax int        // Once the replies exceed this size, the remaining waiters retry their own commands.
	// Allowed reports whether the waiter's credentials are still valid. If not, the waiter is skipped.
	Allowed func(*C) bool
	// Execute calls the waiter's command on key k. replied is false if the command has found nothing.
	Execute func(w *Waiter[C], k Key) (replyBytes int, replied bool)
}

// Serve serves the waiters of the keys that the batch has written so far.
func (b *Batch[C]) Serve(q *Queues[C], s *Server[C]) {
	for b.begun < len(b.ready) {
		k := b.ready[b.begun]
		b.begun++
		clear(b.drained)
		for w := q.claimNextWaiter(b, s.Own, k, nil); w != nil; {
			b.examined = w
			t, exists := typeOf(s.Tx, k)
			fits := (w.on.Gone || exists && t == w.on.Type) && s.Allowed(&w.Call)
			var next *Waiter[C]
			if fits && (b.servedBytes > s.BytesMax || !w.canExecuteIn(s.Tx)) {
				if !w.takes { // No later waiter may overtake one that removes elements.
					next = q.claimNextWaiter(b, s.Own, k, w)
				}
				q.unclaim(w, true)
				w = next
				continue
			}
			served := fits && b.tryWaiter(s, w, k)
			if q.mayServeMore(s.Tx, k) {
				next = q.claimNextWaiter(b, s.Own, k, w)
			}
			if !served {
				q.unclaim(w, false)
			}
			w = next
		}
	}
	b.examined = nil
	b.ready, b.begun = b.ready[:0], 0
}

// tryWaiter executes a claimed waiter's command on key k, and reports whether the command has replied.
func (b *Batch[C]) tryWaiter(s *Server[C], w *Waiter[C], k Key) bool {
	defer w.notePanic()
	bytes, replied := s.Execute(w, k)
	if !replied {
		if w.on.Group != "" {
			if b.drained == nil {
				b.drained = make(map[string]bool)
			}
			b.drained[w.on.Group] = true
		}
		return false
	}
	b.examined = nil
	b.served = append(b.served, w)
	b.servedBytes += bytes
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	w.state = answered
	return true
}

// notePanic is deferred around a waiter's command. It protects later writers of the key from a command that panics, unless the writer
// has merely used up its budget.
func (w *Waiter[C]) notePanic() {
	if r := recover(); r != nil {
		cause, _ := r.(error)
		w.panicked = !errors.Is(cause, work.ErrSpent)
		panic(r)
	}
}

// claimNextWaiter reserves the next free waiter of key k, so that the batch b can serve it. It returns nil if there is none.
// The search starts behind the waiter after, or at the front of the queue if after is nil. It skips own, the waiter of the
// client that wrote the key, and the consumers of drained groups. It stops at a waiter that is retrying a command that removes
// elements, because that retry will serve the waiters behind it.
func (q *Queues[C]) claimNextWaiter(b *Batch[C], own *Waiter[C], k Key, after *Waiter[C]) *Waiter[C] {
	q.mu.Lock()
	defer q.mu.Unlock()
	line := q.keys[k]
	if line == nil {
		return nil
	}
	el := line.Front()
	if after != nil {
		i, _ := slices.BinarySearchFunc(after.keys, k, compareNames)
		el = after.queueEntries[i].Next()
	}
	for ; el != nil; el = el.Next() {
		switch w := el.Value.(*Waiter[C]); {
		case w == own:
		case w.state == Retrying && w.takes:
			w.onlyDue = false
			return nil
		case w.state == claimed: // Another batch has reserved w for a different key, and may not be able to serve it.
			w.retry = true
		case w.state == answered && w.batch != b:
			w.skipped = true
		case w.state == Waiting && !b.drained[w.on.Group]:
			w.state, w.batch, w.skipped = claimed, b, false
			return w
		}
	}
	return nil
}

// unclaim releases a claimed waiter that was not served. If retry is true, the waiter then retries its own command.
func (q *Queues[C]) unclaim(w *Waiter[C], retry bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w.state = Waiting
	switch w.retry = w.retry || retry || w.skipped; {
	case w.cancelRequested:
		q.dequeue(w, Ended)
	case w.retry:
		w.wake()
	}
}

// mayServeMore reports whether the key may be able to serve another of its waiters.
func (q *Queues[C]) mayServeMore(tx *store.Tx, k Key) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	line := q.keys[k]
	if line == nil || line.gone > 0 {
		return line != nil
	}
	t, exists := typeOf(tx, k)
	return exists && line.kinds[t] > 0
}

// canExecuteIn reports whether the transaction may execute the blocked command. That requires locks on all other keys that
// the command writes, such as BLMOVE's destination. A command that has panicked before is never executed.
func (w *Waiter[C]) canExecuteIn(tx *store.Tx) bool {
	if w.panicked {
		return false
	}
	for _, k := range w.destinations {
		if !tx.HoldsExclusive(k.hash()) {
			return false
		}
	}
	return true
}

// WakeServed wakes the waiters that the batch has served, after it was or may have been committed. It first calls record
// for each of them.
func (b *Batch[C]) WakeServed(record func(*C)) {
	for _, w := range b.served {
		record(&w.Call)
		w.in.mu.Lock()
		w.in.dequeue(w, Served)
		w.in.mu.Unlock()
	}
	b.reset()
}

// UnclaimServed leaves the waiters of a failed batch blocked. They retry their own commands, unless the batch is restarted.
func (b *Batch[C]) UnclaimServed(restarted bool) {
	if b.examined != nil {
		b.served = append(b.served, b.examined)
		b.examined = nil
	}
	for _, w := range b.served {
		w.in.unclaim(w, !restarted)
	}
	b.reset()
}

func (b *Batch[C]) reset() {
	clear(b.served)
	clear(b.drained)
	b.ready, b.begun, b.served, b.servedBytes = b.ready[:0], 0, b.served[:0], 0
}
