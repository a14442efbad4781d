package command

import (
	"cmp"
	"container/list"
	"errors"
	"slices"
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
// blocking_wait.go has the code that runs on the blocked client's own goroutine.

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
}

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
	case s.multi.running || s.registry == nil && !s.isForwarded:
		on.None(c.Out)
	case !c.handle.Primary():
		c.Fail(errReadOnly)
	case s.block.waiter.Load() != nil:
		s.block.waiting = true
		s.block.waiter.Load().resumeWaiting()
	default:
		c.Tx.Use(len(on.Keys) * waiterOverhead) // During the wait, this memory counts as the session's buffers.
		w := &waiter{
			in: &s.ns.state.blocked, session: s, cmd: find(c.ex.table.byName, c.Args[0]), args: c.Args, on: on,
			signal: make(chan struct{}, 1),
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
		if s.retry.blockedSince.IsZero() {
			s.retry.blockedSince = c.Env.Clock()
		}
		if on.Timeout > 0 {
			w.deadline = s.retry.blockedSince.Add(on.Timeout)
		}
		s.block.waiting = true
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
func (w *waiter) resumeWaiting() {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	w.state = stateWaiting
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

// claim reserves the next free waiter of key k, so that the batch run can serve it. It returns nil if there is none.
// The search starts behind the waiter after, or at the front of the queue if after is nil. It skips the waiter of
// session by, which wrote the key. It stops at a waiter that is retrying a command that removes elements, because that
// retry will serve the waiters behind it.
func (b *blockedClients) claim(run *scratch, by *Session, k dbKey, after *waiter) *waiter {
	b.mu.Lock()
	defer b.mu.Unlock()
	q := b.keys[k]
	if q == nil {
		return nil
	}
	el := q.Front()
	if after != nil {
		el = after.queueEntries[k].Next()
	}
	for ; el != nil; el = el.Next() {
		switch w := el.Value.(*waiter); {
		case w.session == by:
		case w.state == stateTrying && w.cmd.Flags&family.FlagWrite != 0:
			return nil
		case w.state == stateClaimed: // Another batch has reserved w for a different key, and may not be able to serve it.
			w.retry = true
		case w.state == stateAnswered && w.batch != run:
			w.skipped = true
		case w.state == stateWaiting:
			w.state, w.batch, w.skipped = stateClaimed, run, false
			return w
		}
	}
	return nil
}

// unclaim releases a claimed waiter that was not served. If retry is true, the waiter then retries its own command.
func (b *blockedClients) unclaim(w *waiter, retry bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	w.state = stateWaiting
	switch w.retry = w.retry || retry || w.skipped; {
	case w.cancelRequested:
		b.dequeue(w, stateEnded)
	case w.retry:
		w.wake()
	}
}

// noteWrite is called after a write command. If clients are blocked on keys that the command may have written, it adds
// these keys to sc.ready, so that the batch serves the clients.
func (b *blockedClients) noteWrite(sc *scratch, c *Ctx, cmd *command) {
	if c.Flags&family.FlagExclusive != 0 {
		b.markAllReady(sc)
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.waiter != nil { // A blocked client's command has run. Only its destination keys can have become ready.
		for _, k := range c.waiter.destinations {
			b.markReady(sc, k)
		}
		return
	}
	sc.positions = cmd.Keys.Positions(c.Args, sc.positions[:0])
	for _, at := range sc.positions {
		b.markReady(sc, dbKey{c.Database, string(c.Args[at])})
		if cmd.Other == nil {
			continue
		}
		if db, ok := cmd.Other(c.Args); ok {
			b.markReady(sc, dbKey{db, string(c.Args[at])})
		}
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

// markReady adds a key to sc.ready if clients are blocked on the key and it may be able to serve them. As in Redis, a
// key is added as soon as it has a type that any blocked client waits for, even a client that is blocked on another
// key. This only determines the order in which keys are served. The key's type at the end of the transaction decides
// which clients are served. The caller holds b.mu.
func (b *blockedClients) markReady(sc *scratch, k dbKey) {
	q := b.keys[k]
	if q == nil || slices.Contains(sc.ready[sc.begun:], k) { // A key that was already served may be added again.
		return
	}
	if row, here := sc.tx.Get(sc.tx.DB(k.db), []byte(k.key)); q.gone > 0 || here && b.kinds[row.Type] > 0 {
		sc.ready = append(sc.ready, k)
	}
}

// fits reports whether the key exists and has a type that one of its waiters waits for.
func (q *waitQueue) fits(sc *scratch, k dbKey) bool {
	row, here := sc.tx.Get(sc.tx.DB(k.db), []byte(k.key))
	return here && q.kinds[row.Type] > 0
}

// markAllReady calls markReady for all keys that have waiters, and orders the keys by the arrival of their first
// waiters.
func (b *blockedClients) markAllReady(sc *scratch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := len(sc.ready)
	for k := range b.keys {
		b.markReady(sc, k)
	}
	slices.SortStableFunc(sc.ready[before:], func(x, y dbKey) int { return cmp.Compare(b.first(x), b.first(y)) })
}

// first returns the arrival number of a key's first waiter, or 0 if the key no longer has waiters. The caller holds
// b.mu.
func (b *blockedClients) first(k dbKey) uint64 {
	if q := b.keys[k]; q != nil {
		return q.Front().Value.(*waiter).order
	}
	return 0
}

// lockDestinations extends the batch's set of key locks. If the batch writes a key that a BLMOVE or a similar command
// is blocked on, serving that command also writes its destination key, so that key must be locked too. Further clients
// may be blocked on the destination, so the search is repeated from there.
func (b *blockedClients) lockDestinations(sc *scratch, parts []batchPart) {
	var keys []dbKey
	for i := range parts {
		part := &parts[i]
		db := part.session.DB
		for k := range part.plan {
			p, args := &part.plan[k], part.cmds[k].Args
			if p.kind != kindData {
				db = part.dbAfter(p, db, args)
				continue
			}
			sc.positions = p.cmd.Keys.Positions(args, sc.positions[:0])
			for _, at := range sc.positions {
				keys = append(keys, dbKey{db, string(args[at])})
			}
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	keys = slices.DeleteFunc(keys, func(k dbKey) bool { return b.keys[k] == nil })
	looked := 0
	for i := 0; i < len(keys); i++ {
		q := b.keys[keys[i]]
		if q == nil || q.movers == 0 {
			continue
		}
		for el := q.Front(); el != nil && looked < coverMax; el = el.Next() {
			looked++
			for _, k := range el.Value.(*waiter).destinations {
				if !slices.Contains(keys, k) {
					keys = append(keys, k)
					sc.hashes = append(sc.hashes, store.HashKey(k.db, []byte(k.key)))
				}
			}
		}
	}
}

const (
	// coverMax is the maximum number of blocked commands, such as BLMOVE, whose destination keys one batch locks. The
	// batch can't serve further such commands, so their own sessions retry them.
	coverMax = 64
	// waiterOverhead is the approximate memory that a waiter uses per key, in bytes, in addition to the key itself.
	waiterOverhead = 256
	// waiterLarge is the size in bytes above which a waiter's memory is counted as its client's buffers.
	waiterLarge = 64 << 10
)

// serveWaiters serves the clients that are blocked on the keys that the batch has written so far.
func (e *Executor) serveWaiters(sc *scratch, s *Session) {
	b := &s.ns.state.blocked
	for sc.begun < len(sc.ready) {
		k := sc.ready[sc.begun]
		sc.begun++
		for w := b.claim(sc, s, k, nil); w != nil; {
			row, here := sc.tx.Get(sc.tx.DB(k.db), []byte(k.key))
			fits := (w.on.Gone || here && row.Type == w.on.Type) && w.session.Holds(sc.ctx.handle.View(), sc.tx.Now())
			full := sc.servedBytes > e.limits.RunBytes
			if fits && (full || !w.covered(&sc.tx)) {
				takes := w.cmd.Flags&family.FlagWrite != 0
				var next *waiter
				if !takes {
					next = b.claim(sc, s, k, w)
				}
				b.unclaim(w, true)
				w = next // next is nil if w removes elements, so that no later waiter overtakes w.
				continue
			}
			served := fits && e.tryWaiter(sc, s.ns.rules, b, w, k)
			var next *waiter
			if b.more(sc, k) {
				next = b.claim(sc, s, k, w)
			}
			if !served {
				b.unclaim(w, false)
			}
			w = next
		}
	}
	sc.ready, sc.begun = sc.ready[:0], 0
}

// more reports whether the key may be able to serve another of its waiters.
func (b *blockedClients) more(sc *scratch, k dbKey) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	q := b.keys[k]
	return q != nil && (q.gone > 0 || q.fits(sc, k))
}

// covered reports whether the transaction may execute the blocked command. That requires locks on all other keys that
// the command writes, such as BLMOVE's destination. A command that has panicked before is never executed.
func (w *waiter) covered(tx *store.Tx) bool {
	if w.panicked {
		return false
	}
	for _, k := range w.destinations {
		if !tx.Locks(store.HashKey(k.db, []byte(k.key))) {
			return false
		}
	}
	return true
}

// tryWaiter executes a blocked client's command on key k, and reports whether the command has replied. The batch must
// have reserved the waiter with claim.
func (e *Executor) tryWaiter(sc *scratch, r *rules, b *blockedClients, w *waiter, k dbKey) bool {
	s := w.session
	w.releaseReply()
	w.out = s.Out.Like()
	w.out.ChargeTo(s.Memory())
	sc.served = append(sc.served, w) // Add it before the call, so that a panic doesn't leave it claimed.
	c := sc.ctx
	c.Client = &c
	c.bindSession(s)
	c.Out, c.waiter, c.Waited, c.Served, c.ServedKey = w.out, w, true, true, k.key
	w.panicked = true // This stays set if the call panics, which protects later writers of the key.
	refusal := noRefusal
	if r != nil {
		refusal = r.checkQuota(sc, s.ns.state, k.db, w.cmd, w.args)
	}
	if refusal == noRefusal {
		e.invoke(sc, &c, &planned{cmd: w.cmd, flags: w.cmd.Flags, kind: kindData}, w.args)
		sc.ctx.since, sc.ctx.Limited = c.since, c.Limited
	} else {
		s.ns.state.counters.limited.Add(1)
		w.out.Error(string(refusal))
	}
	if w.out.Overflowed() { // Restart the batch without this waiter, which then retries with its own connection's buffers.
		w.releaseReply()
		panic(store.Refusal{Err: errRestartBatch})
	}
	w.panicked = false
	if c.waiterNotServed {
		sc.served = sc.served[:len(sc.served)-1]
		return false
	}
	sc.servedBytes += w.out.Len()
	b.mu.Lock()
	defer b.mu.Unlock()
	w.state = stateAnswered
	return true
}

// finishWaiters is called when a batch ends, for the blocked clients whose commands the batch has executed. If the
// batch was or may have been committed, these clients are woken as served. Otherwise they stay blocked.
func (sc *scratch) finishWaiters(err error) {
	sc.ready, sc.begun, sc.servedBytes = sc.ready[:0], 0, 0
	for _, w := range sc.served {
		b, unsure := w.in, errors.Is(err, store.ErrMaybe) || errors.Is(err, errMaybe)
		if err != nil && !unsure {
			repeated := errors.Is(err, errRestartBatch) || errors.Is(err, errSplit)
			b.unclaim(w, !repeated)
			continue
		}
		b.mu.Lock()
		w.entry, w.dependsOn, w.unconfirmed = positionIn(sc.ctx.handle.Store(), sc.tx.Index()), sc.tx.RestsOn(), unsure
		b.dequeue(w, stateServed)
		b.mu.Unlock()
	}
	clear(sc.served)
	sc.served = sc.served[:0]
}
