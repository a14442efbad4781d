package command

import (
	"cmp"
	"errors"
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/stats"
	"github.com/atolldb/atoll/datanode/store"
)

// This file has the side of the batch that writes a key: it finds the keys that clients are blocked on, and executes
// their commands. blocking.go explains why, and what must hold.

// claim reserves the next free waiter of key k, so that the batch sc can serve it. It returns nil if there is none.
// The search starts behind the waiter after, or at the front of the queue if after is nil. It skips the waiter of
// session by, which wrote the key. It stops at a waiter that is retrying a command that removes elements, because that
// retry will serve the waiters behind it.
func (b *blockedClients) claim(sc *scratch, by *Session, k dbKey, after *waiter) *waiter {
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
			w.onlyDue = false
			return nil
		case w.state == stateClaimed: // Another batch has reserved w for a different key, and may not be able to serve it.
			w.retry = true
		case w.state == stateAnswered && w.batch != sc:
			w.skipped = true
		case w.state == stateWaiting:
			w.state, w.batch, w.skipped = stateClaimed, sc, false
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
	if w := c.Session.block.waiter.Load(); c.waiter == nil && w != nil && w.onlyDue && w.state == stateWaiting {
		return // A timed retry has found nothing. If it retried the other waiters too, idle waiters would cost quadratic time.
	}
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
	examined := 0
	for i := 0; i < len(keys); i++ {
		q := b.keys[keys[i]]
		if q == nil || q.movers == 0 {
			continue
		}
		for el := q.Front(); el != nil && examined < destinationWaitersMax; el = el.Next() {
			examined++
			for _, k := range el.Value.(*waiter).destinations {
				if !slices.Contains(keys, k) {
					keys = append(keys, k)
					sc.hashes = append(sc.hashes, store.HashKey(k.db, []byte(k.key)))
				}
			}
		}
	}
}

// destinationWaitersMax is the maximum number of blocked commands, such as BLMOVE, whose destination keys one batch
// locks. The batch can't serve further such commands, so their own sessions retry them.
const destinationWaitersMax = 64

// serveWaiters serves the clients that are blocked on the keys that the batch has written so far.
func (e *Executor) serveWaiters(sc *scratch, s *Session) {
	b := &s.ns.state.blocked
	for sc.begun < len(sc.ready) {
		k := sc.ready[sc.begun]
		sc.begun++
		for w := b.claim(sc, s, k, nil); w != nil; {
			row, here := sc.tx.Get(sc.tx.DB(k.db), []byte(k.key))
			fits := (w.on.Gone || here && row.Type == w.on.Type) && w.session.CredentialsValid(sc.ctx.handle.View(), sc.tx.Now())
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
		if !tx.HoldsExclusive(store.HashKey(k.db, []byte(k.key))) {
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
	w.out = s.Out.NewEmpty()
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
		if r.evicts && isQuotaError(refusal) { // The command only moves data, and the worker evicts what little it adds.
			refusal = noRefusal
		}
	}
	if refusal == noRefusal {
		e.invoke(sc, &c, &planned{cmd: w.cmd, flags: w.cmd.Flags, kind: kindData}, w.args)
		sc.ctx.since, sc.ctx.Limited = c.since, c.Limited
	} else {
		s.ns.state.counters.Add(stats.Limited, 1)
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
		w.entry, w.dependsOn, w.unconfirmed = positionIn(sc.ctx.handle.Store(), sc.tx.Index()), sc.tx.DependencyIndex(), unsure
		b.dequeue(w, stateServed)
		b.mu.Unlock()
	}
	clear(sc.served)
	sc.served = sc.served[:0]
}
