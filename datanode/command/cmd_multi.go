package command

import (
	"context"
	"errors"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
)

const (
	errNestedMulti    = Error("ERR MULTI calls can not be nested")
	errExecAbort      = Error("EXECABORT Transaction discarded because of previous errors.")
	errExecNoMulti    = Error("ERR EXEC without MULTI")
	errDiscardNoMulti = Error("ERR DISCARD without MULTI")
	errWatchInMulti   = Error("ERR WATCH inside MULTI is not allowed")
	errNoMulti        = Error("ERR Command not allowed inside a transaction")
	errOtherNamespace = Error("ERR the token belongs to another namespace, and a connection can't change its namespace inside a transaction")
	execAborted       = "EXECABORT Transaction discarded because of: "
)

// errChanged means that EXEC must not run because a watched key has changed.
var errChanged = errors.New("a watched key has changed")

func transactionSpecs() []family.Spec {
	const flags = family.FlagNoScript | family.FlagLoading | family.FlagStale
	spec := func(name, since, summary string, more family.Flags, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: 1, Flags: flags | family.FlagSession | more, Scope: family.ScopeTenant, Group: "transactions",
			Since: since, Summary: summary, Run: onSession(run)}
	}
	return []family.Spec{
		withKind(family.KindMulti, withTraits(family.TraitNoPin,
			spec("multi", "1.2.0", "Opens a transaction. Later commands are queued until EXEC.", family.FlagFast|family.FlagInMulti|family.FlagOwnSession, multi))),
		withKind(family.KindExec, spec("exec", "1.2.0", "Runs the queued commands atomically, unless a watched key has changed.", family.FlagInMulti, exec)),
		withKind(family.KindDiscard, spec("discard", "2.0.0", "Ends the transaction without running its queued commands.", family.FlagFast|family.FlagInMulti|family.FlagOwnSession, discard)),
		withTraits(family.TraitAnyGroup, spec("unwatch", "2.2.0", "Stops watching keys.", family.FlagFast|family.FlagOwnSession, unwatch)),
		{Name: "watch", Arity: -2, Traits: family.TraitInspects, Flags: flags | family.FlagFast | family.FlagWatch | family.FlagInMulti, Scope: family.ScopeTenant, Group: "transactions",
			Keys: family.At("1..-1 RO"), Since: "2.2.0",
			Summary: "Makes the next EXEC abort if any of these keys changes before it.", Run: onSession(watch)},
	}
}

func multi(c *Ctx) {
	if c.Session.multi.open {
		c.Fail(errNestedMulti)
		return
	}
	c.Session.beginMulti()
	c.Out.OK()
}

func discard(c *Ctx) {
	if !c.Session.multi.open {
		c.Fail(errDiscardNoMulti)
		return
	}
	c.Session.discardMulti()
	c.Out.OK()
}

// watch implements WATCH. It runs under the locks of its keys, so every write to them is either entirely before it or
// entirely after it.
func watch(c *Ctx) {
	if c.Session.multi.open {
		c.Fail(errWatchInMulti)
		return
	}
	for _, key := range c.Args[1:] {
		next := datatype.Space{Tx: c.Tx, DB: c.DB}.NextFieldExpiry(key)
		c.Session.multi.watched.Watch(c.Tx, c.DB, key, next)
	}
	c.Session.noteWatchedSlots(c.planned.cmd, c.Args)
	c.Session.activity.watchedKeys.Store(int32(c.Session.multi.watched.Len()))
	c.Out.OK()
}

func unwatch(c *Ctx) {
	if !c.Session.multi.running { // EXEC unwatches when it ends. Until then it needs the watches, in case it is retried.
		c.Session.unwatch()
	}
	c.Out.OK()
}

func exec(c *Ctx) {
	s := c.Session
	if !s.multi.open {
		c.Fail(errExecNoMulti)
		return
	}
	defer func() {
		if s.attemptStopped() { // EXEC will be retried, so the queued commands must stay.
			s.multi.running = false
			return
		}
		s.discardMulti()
	}()
	switch {
	case s.multi.aborted && !s.multi.moved:
		c.Fail(errExecAbort)
		return
	case s.primary.watches > 0 || s.place.watchLost: // The keys were watched on another node, so changes to them may have been missed.
		c.Out.NullArray()
		return
	case s.multi.moved:
		c.Fail(errExecMoved)
		return
	}
	s.multi.running = true
	s.multi.before = s.settings()
	c.ex.executeMulti(s, c.handle)
	if s.multi.saves {
		c.after = c.ex.startDeferredBGSave
	}
}

// startDeferredBGSave starts the save for a BGSAVE inside MULTI. The reply is already written, so an error can only be
// logged.
func (e *Executor) startDeferredBGSave() {
	if err := e.node.Save(context.Background(), false); err != nil {
		e.log.Warn("BGSAVE inside MULTI did not start", "err", err)
	}
}

// executeMulti executes a session's queued commands as one batch. If a script among them abandons the batch, nothing is
// committed, and all commands are planned and executed again.
func (e *Executor) executeMulti(s *Session, handle StoreHandle) {
	t := &s.multi
	for again := true; again; again = s.request.ownBatch && !s.attemptStopped() {
		s.request.ownBatch = false
		part := [1]batchPart{{session: s, cmds: t.cmds, isMulti: true, replyStart: s.Out.Len()}}
		if refusal := e.planMulti(&part[0], handle); refusal != noRefusal {
			part[0].failMulti(refusal)
			return
		}
		t.undone = false
		data := t.watched.Len() > 0 || usesData(part[0].plan)
		e.runBatchTx(s.scratch.get(), part[:], handle, data)
		if t.undone && !data && t.switchesTracking() { // Tracking may have been off meanwhile. A failed batch with data invalidates by itself.
			s.tracking.InvalidateAll()
		}
		e.restoreGrantIfUndone(s, handle)
		s.scratch.get().tx.ThrottleForExpiry(nil)
	}
}

// planMulti plans the queued commands, and so decides whether the server admits the transaction. It returns the first
// refusal. The prechecks have passed when the commands were queued, but replicas, roles and rights may have changed since.
func (e *Executor) planMulti(part *batchPart, handle StoreHandle) Error {
	s := part.session
	t := &s.multi
	c := &s.scratch.get().candidate
	writeRefusal := storeWriteRefusal(handle.Store())
	defer func() { *c = candidate{} }()
	part.plan = make([]planned, len(t.cmds))
	for i := range t.cmds {
		p := &part.plan[i]
		*c = candidate{ex: e, session: s, args: t.cmds[i].Args, store: handle.Store(), handle: handle, primary: handle.Primary(), writeRefusal: writeRefusal}
		if t.committedOnPrimary() && t.primaryReplies[i] != nil {
			*p = planned{cmd: e.table.resolve(c.args), kind: kindAnswered, limitsChecked: true}
			continue
		}
		c.planCommand(p)
		e.applyRoute(s, &c.dest, nil)
		switch {
		case p.kind == kindRefused && !c.ownError && !t.committedOnPrimary():
			c.logRefusal(s.scratch.get(), p.refusal)
			e.showEffects(s.scratch.get())
			return Error(p.refusal)
		case p.kind == kindPlain && p.cmd.Kind == family.KindScriptLoad: // Load the script now, so that a later EVALSHA can be planned.
			_, _ = s.ns.state.scripts.Load(c.args[2]) // The command reports any error when it runs.
		}
	}
	return noRefusal
}
