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

// Waiting clients.
//
// BLPOP on an empty list waits until somebody pushes. The simple way is to wake the waiting clients then, and have each try its command
// again. That isn't enough. Between the push and the second try anybody may take the element, so that a client which came first waits for
// ever. All clients wake up for one element. And others see an element that Redis would never have shown them.
//
// So whoever writes a key serves its waiters. A command that finds nothing enlists its session as a waiter, under the locks of its keys,
// under which it has looked: no push can come between. A run that writes such a key calls the waiters' commands right behind its own, in
// the order in which the clients came, in the same transaction. Nobody sees the element in between, and the push and the pop are one
// entry of the log: a replica, or a node that comes back after a crash, has both or neither.
//
// A waiter goes from waiting to claimed (a run has chosen it; no other run may), to answered (its reply is written), to served (the run
// is committed, and the client gets its reply). What must hold on this way:
//
//   - A run that fails has served nobody. Its waiters go back to waiting, and each tries by itself, since nobody may write the key again
//     soon. The waiters of a run that is executed again at once stay for that: it can't serve one that is trying.
//     Where a run may or may not have happened, its waiters' connections end: another try could take a second element.
//   - A waiter that was served gets that reply and no other, also if the run that enlisted it has failed since (servedMeanwhile).
//   - What a waiter writes beside its keys is locked too: BLMOVE's destination. A run looks for such waiters when it plans its locks
//     (cover). A waiter that has come since then can't be served by the run. It tries by itself, and keeps its place: no other client
//     that takes elements is served before it.
//   - A client stops waiting only if nobody serves it. A timeout, CLIENT UNBLOCK or the end of the connection leaves a claimed waiter
//     alone; if its run fails, it ends then.
//   - The arguments lie in the buffer of the waiting connection, so its goroutine stays in the wait until no run uses them (stopWaiting).
//   - A waiter whose command has panicked is served by nobody else again (solo). Else every push to its key would fail.
//
// blocking_wait.go has the waiting client's own side.

// blockedClients are the waiters of a namespace.
type blockedClients struct {
	total atomic.Int32 // how many there are: 0 is all that most runs look at
	timed atomic.Int32 // of these, have a timeout
	mu    sync.Mutex
	last  uint64
	keys  map[dbKey]*waitQueue
	ends  int // of the keys, those of whose end somebody wants to know
	// kinds are how many wait for a type, whatever the key.
	kinds [store.TypesEnd]int
}

// countKeys returns how many keys somebody waits for, and of how many also the end.
func (b *blockedClients) countKeys() (keys, gone int) {
	if b.total.Load() == 0 {
		return 0, 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.keys), b.ends
}

// waitQueue are the waiters for one key, in the order in which they came, and how many of them are of a kind.
type waitQueue struct {
	list.List     // of *waiter
	movers    int // that write another key
	gone      int
	kinds     [store.TypesEnd]int
}

// count counts a waiter that comes or goes.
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

// waiter is a session that waits for keys. What isn't said to be guarded by the lock doesn't change.
type waiter struct {
	in           *blockedClients
	order        uint64
	session      *Session
	cmd          *command
	bytes        int
	args         [][]byte // in the buffer of the connection, which doesn't read on
	on           family.On
	keys         []dbKey
	destinations []dbKey // that serving it writes beside those
	queueEntries map[dbKey]*list.Element
	deadline     time.Time // zero: none
	// signal has it look at its state.
	signal chan struct{}
	// spent is what its attempts took, for the slow log; of whoever makes one.
	spent time.Duration

	batch           *scratch    // that has claimed it last
	skipped         bool        // by another run since it was answered, which had something for it too
	out             *Reply      // of whoever has claimed it
	entry           logPosition // in which it was served
	unconfirmed     bool        // nobody knows whether that entry stays
	dependsOn       uint64      // the entry that its reply rests on
	state           waiterState
	cancelRequested bool  // while it is claimed: it would rather give up
	retry           bool  // try again by yourself: somebody has passed it, and those behind it
	panicked        bool  // nobody else does: that has panicked
	refusal         Error // of CLIENT UNBLOCK and the like
}

type waiterState uint8

const (
	stateWaiting  waiterState = iota
	stateClaimed              // a run serves it, which has not been committed
	stateAnswered             // and has its reply
	stateTrying               // it tries by itself
	stateServed
	stateEnded // nobody serves it any more
)

// Block has the session wait, for a command that has found nothing and has written neither rows nor a reply. In a
// transaction nobody waits.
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
		c.Tx.Use(len(on.Keys) * waiterOverhead) // while it waits, this counts for the session's buffers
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

// enqueue puts a waiter at the end of its keys' queues. The locks of the keys are held.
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

// dequeue takes a waiter from the queues. Whoever has passed those behind it, since it was to try by itself, has left them to
// it: the next ones try. The lock is held.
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

// requestRetry has a waiter try by itself. The lock is held.
func (w *waiter) requestRetry() {
	if w.retry = true; w.state == stateWaiting {
		w.wake()
	}
}

// end ends a waiter's waiting, unless it was or is being served. Should it not be in the end, own has it end then.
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

// resumeWaiting has others serve a waiter that has tried by itself. The locks of its keys are held.
func (w *waiter) resumeWaiting() {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	w.state = stateWaiting
}

// wake has the waiter look at its state.
func (w *waiter) wake() {
	select {
	case w.signal <- struct{}{}:
	default:
	}
}

// claim returns the next waiter for a key that nobody else serves, for a run of the session by alone; nil if there is none.
// after is the one that the run has claimed before, nil for the first. Nobody passes one that tries by itself: its own run
// serves those behind it.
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
		case w.state == stateClaimed: // by a run on another key, which may have nothing for it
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

// unclaim gives a waiter back that was not served. retry has it try by itself.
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

// noteWrite notes which of the keys that a call may have written somebody waits for.
func (b *blockedClients) noteWrite(sc *scratch, c *Ctx, cmd *command) {
	if c.Flags&family.FlagExclusive != 0 {
		b.markAllReady(sc)
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.waiter != nil { // whose own keys are just being served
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

// noteExpired has those try who wait for something in a key that the sweeper has deleted.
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

// markReady notes a key that somebody waits for, if it is there to be served from. As in Redis, a transaction serves its keys in the
// order in which they were first of a type that anybody waits for, on whatever key; what they are in the end decides who is served. The
// lock is held.
func (b *blockedClients) markReady(sc *scratch, k dbKey) {
	q := b.keys[k]
	if q == nil || slices.Contains(sc.ready[sc.begun:], k) { // one that was served from may be written again
		return
	}
	if row, here := sc.tx.Get(sc.tx.DB(k.db), []byte(k.key)); q.gone > 0 || here && b.kinds[row.Type] > 0 {
		sc.ready = append(sc.ready, k)
	}
}

// fits reports whether the key is there, and one of the waiters for it could take from it.
func (q *waitQueue) fits(sc *scratch, k dbKey) bool {
	row, here := sc.tx.Get(sc.tx.DB(k.db), []byte(k.key))
	return here && q.kinds[row.Type] > 0
}

// markAllReady notes all keys that somebody waits for, those first whose waiters came first.
func (b *blockedClients) markAllReady(sc *scratch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := len(sc.ready)
	for k := range b.keys {
		b.markReady(sc, k)
	}
	slices.SortStableFunc(sc.ready[before:], func(x, y dbKey) int { return cmp.Compare(b.first(x), b.first(y)) })
}

// first returns the order of the first waiter for a key, 0 where the last one has left meanwhile. The lock is held.
func (b *blockedClients) first(k dbKey) uint64 {
	if q := b.keys[k]; q != nil {
		return q.Front().Value.(*waiter).order
	}
	return 0
}

// lockDestinations adds to the run's locks those of what serving the waiters for its keys writes, and the waiters for that.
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
	// coverMax is how many waiters a run plans locks for; others that need some try by themselves.
	coverMax = 64
	// waiterOverhead is what a key takes that is waited for beside its bytes, about.
	waiterOverhead = 256
	// waiterLarge is from where on a waiter has its memory counted, in bytes.
	waiterLarge = 64 << 10
)

// serveWaiters serves the waiters for what the run has written so far.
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
				w = next // nobody passes one that takes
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

// more reports whether there may be something left for those that wait for a key.
func (b *blockedClients) more(sc *scratch, k dbKey) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	q := b.keys[k]
	return q != nil && (q.gone > 0 || q.fits(sc, k))
}

// covered reports whether the run has locked what serving the waiter writes.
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

// tryWaiter calls a claimed waiter's command on one of its keys, and reports whether that has answered it.
func (e *Executor) tryWaiter(sc *scratch, r *rules, b *blockedClients, w *waiter, k dbKey) bool {
	s := w.session
	w.releaseReply()
	w.out = s.Out.Like()
	w.out.ChargeTo(s.Memory())
	sc.served = append(sc.served, w) // before it is called: a panic must not leave it claimed
	c := sc.ctx
	c.Client = &c
	c.bindSession(s)
	c.Out, c.waiter, c.Waited, c.Served, c.ServedKey = w.out, w, true, true, k.key
	w.panicked = true // should it panic: that isn't to happen to those who write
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
	if w.out.Overflowed() { // the run is repeated without the waiter, which then tries by itself, with its connection's buffers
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

// finishWaiters tells the waiters that the run has served so, or, if it has failed, that nothing happened.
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
