package command

import (
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/permission"
	"github.com/atolldb/atoll/datanode/command/internal/failover/position"
	"github.com/atolldb/atoll/datanode/command/internal/notify/blocking"
	"github.com/atolldb/atoll/datanode/store"
)

// A command such as BLPOP that finds nothing enqueues its session as a waiter, and the batch that later writes the key
// executes the command. Package blocking explains why, and has the queues. This file has the code that runs in a batch, and
// blocking_wait.go the code that runs on the blocked client's own goroutine. batcher_blocking.go does without that goroutine.

const errUnblockedBy = Error("UNBLOCKED client unblocked via CLIENT UNBLOCK")

// copiedBytesMax is the size up to which a blocked command is copied, so that its connection can do without a read buffer.
const copiedBytesMax = 1 << 10

type waiter = blocking.Waiter[blockedCall]

// blockedCall is a command that is blocked on keys.
type blockedCall struct {
	session  *Session
	shard    *activeShard
	revision uint64 // Of the view that shard comes from.
	cmd      *command
	args     [][]byte      // Unless they are copied, they point into the connection's buffer, which isn't reused during the wait.
	copied   []byte        // The contents of args, if the command is short.
	spent    time.Duration // The total execution time of the command's attempts, for the slow log.
	// suspended is true if the wait was left to an event loop before. Only the session's own goroutine uses it.
	suspended bool

	// The batch that serves the command sets the remaining fields.
	out         *Reply
	entry       position.Entry
	unconfirmed bool   // It is unknown whether entry will be committed.
	dependsOn   uint64 // Index of the log entry that the reply depends on.
}

// releaseReply releases the memory charged for the reply that another session's batch has written.
func (c *blockedCall) releaseReply() {
	if c.out != nil {
		c.out.ChargeTo(nil)
	}
}

// Block blocks the session on the keys in on. The calling command must have written neither rows nor a reply. Inside
// MULTI, Block replies at once that nothing was found.
func (c *Ctx) Block(on family.On) {
	s := c.Session
	switch {
	case c.waiter != nil:
		c.waiterNotServed = true
		c.waiter.EndQuiet()
		if on.RetryNow {
			c.waiter.RequestRetry()
		}
	case s.multi.running || !s.mayBlock():
		on.None(c.Out)
	case !c.handle.Primary():
		c.Fail(errReadOnly)
	case s.block.waiter.Load() != nil && s.block.waiter.Load().Call.shard.ID == s.ns.shard.ID:
		s.stopAttempt(waitKeys)
		s.block.waiter.Load().Resume(on.Retry, on.Quiet)
	default:
		c.ex.removeWaiter(s)                                    // A retry may have come from a shard that has been split.
		c.Tx.ChargeWorking(len(on.Keys) * blocking.KeyOverhead) // During the wait, this memory counts as the session's buffers.
		call := blockedCall{session: s, shard: s.ns.shard, revision: s.place.admission.Revision, cmd: find(c.ex.table.byName, c.Args[0]), args: c.Args}
		if on.Args != nil {
			call.args = on.Args
		}
		if size := argumentsSize(call.args, 0); size+queuedArgOverhead*len(call.args) <= copiedBytesMax {
			copied := copyCommand(call.args, make([]byte, 0, size), make([][]byte, len(call.args)))
			call.args, call.copied = copied.Args, copied.Raw
		}
		var deadline time.Time
		if s.request.blockedFor(c.Env.Clock()); on.Timeout > 0 {
			deadline = s.request.blockedSince.Add(on.Timeout)
		}
		queues := &s.ns.shard.blocked
		w := queues.NewWaiter(call, s.DB, on, call.cmd.Flags&family.FlagWrite != 0, deadline)
		s.stopAttempt(waitKeys)
		queues.Add(w) // Other goroutines may end the waiter as soon as they see it, so it must be queued first.
		s.block.waiter.Store(w)
		c.ex.blocked.Add(1)
	}
}

// noteWrite is called after a write command, so that the batch serves the clients that are blocked on its keys.
func (sc *scratch) noteWrite(c *Ctx, cmd *command) {
	switch queues := &c.Session.ns.shard.blocked; {
	case c.Flags&family.FlagScript != 0: // Each of the script's commands has been noted.
	case c.Flags&family.FlagExclusive != 0:
		sc.blocking.MarkAllServableKeysReady(queues, &sc.tx)
	case c.waiter != nil:
		sc.blocking.MarkDestinationsReady(&sc.tx, c.waiter)
	default:
		written := make([]blocking.Key, 0, 4)
		sc.positions = cmd.Keys.Positions(c.Args, sc.positions[:0])
		for _, at := range sc.positions {
			written = append(written, blocking.Key{DB: c.Database, Name: string(c.Args[at])})
			if cmd.Other == nil {
				continue
			}
			if db, ok := cmd.Other(c.Args); ok {
				written = append(written, blocking.Key{DB: db, Name: string(c.Args[at])})
			}
		}
		for _, key := range c.AlsoWritten {
			written = append(written, blocking.Key{DB: c.Database, Name: key})
		}
		sc.blocking.MarkWrittenKeysReady(queues, &sc.tx, c.Session.block.waiter.Load(), written)
	}
}

// plannedKeys returns the keys of a batch's commands.
func (sc *scratch) plannedKeys(parts []batchPart) (keys []blocking.Key) {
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
				keys = append(keys, blocking.Key{DB: db, Name: string(args[at])})
			}
		}
	}
	return keys
}

// serveWaiters serves the clients that are blocked on the keys that session s has written in the batch so far.
func (e *Executor) serveWaiters(sc *scratch, s *Session) {
	sc.blocking.Serve(&s.ns.shard.blocked, &blocking.Server[blockedCall]{
		Tx: &sc.tx, Own: s.block.waiter.Load(), BytesMax: e.limits.RunBytes,
		Allowed: func(c *blockedCall) bool { return c.session.CredentialsValid(sc.ctx.handle.View(), sc.tx.Now()) },
		Execute: func(w *waiter, k blocking.Key) (int, bool) { return e.executeWaiter(sc, s.ns.restrictions, w, k) },
	})
}

// waiterCall is the memory that a batch reuses for each blocked command that it executes.
type waiterCall struct {
	ctx  Ctx
	plan planned
}

// executeWaiter executes a blocked client's command on key k. replied is false if the command has found nothing.
func (e *Executor) executeWaiter(sc *scratch, r *restrictions, w *waiter, k blocking.Key) (replyBytes int, replied bool) {
	call, s := &w.Call, w.Call.session
	call.releaseReply()
	call.out = s.Out.NewEmpty()
	call.out.ChargeTo(s.MemoryAccount())
	if sc.waiterCall == nil {
		sc.waiterCall = new(waiterCall)
	}
	defer func() { *sc.waiterCall = waiterCall{} }()
	c, p := &sc.waiterCall.ctx, &sc.waiterCall.plan
	*c, *p = sc.ctx, planned{cmd: call.cmd, flags: call.cmd.Flags, kind: kindData}
	c.Client = c
	c.bindSession(s)
	c.Out, c.waiter, c.Waited, c.BlockedOn, c.Served, c.ServedKey = call.out, w, true, w.On(), true, k.Name
	if d := sc.waiterDenial(call); d.Reason != permission.Allowed {
		e.logDenial(sc, s, d)
		call.out.Error(d.Reply())
		return call.out.Len(), true
	}
	refusal := noRefusal
	if r != nil {
		refusal = r.checkAndReserveQuota(sc, s.ns.state, k.DB, call.cmd, call.args)
		if r.evicts && isQuotaError(refusal) { // The command only moves data, and the worker evicts what little it adds.
			refusal = noRefusal
		}
	}
	if refusal == noRefusal {
		e.invoke(sc, c, p, call.args)
		sc.ctx.since, sc.ctx.Limited = c.since, c.Limited
	} else {
		sc.ctx.Limited++
		call.out.Error(string(call.shard.explainRefusal(refusal)))
	}
	if call.out.Overflowed() { // Restart the batch without this waiter, which then retries with its own connection's buffers.
		call.releaseReply()
		panic(store.Refusal{Err: errRestartBatch})
	}
	return call.out.Len(), !c.waiterNotServed
}

// finishWaiters is called when a batch ends with err, for the blocked clients whose commands the batch has executed.
func (sc *scratch) finishWaiters(err error) {
	unconfirmed := err != nil && (errors.Is(err, store.ErrMaybe) || errors.Is(err, errMaybe))
	if err != nil && !unconfirmed {
		sc.blocking.UnclaimServed(errors.Is(err, errRestartBatch) || errors.Is(err, errSplit))
		return
	}
	sc.blocking.WakeServed(func(c *blockedCall) {
		c.entry, c.dependsOn, c.unconfirmed = position.In(sc.ctx.handle.Store(), sc.tx.LogIndex()), sc.tx.DependencyIndex(), unconfirmed
	})
}
