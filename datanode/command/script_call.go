package command

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/longscript"
	"github.com/atolldb/atoll/datanode/command/internal/admission/permission"
	"github.com/atolldb/atoll/datanode/command/internal/observe/hotkeys"
	"github.com/atolldb/atoll/datanode/command/internal/shard/slotspan"
	"github.com/atolldb/atoll/datanode/internal/limit/attempt"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/tidwall/redcon"
)

// These are Redis' errors for commands that a script may not call. The script receives them as error replies.
const (
	errScriptUnknown  = Error("ERR Unknown Redis command called from script")
	errScriptArity    = Error("ERR Wrong number of args calling Redis command from script")
	errScriptCommand  = Error("ERR This Redis command is not allowed from script")
	errScriptReadOnly = Error("ERR Write commands are not allowed from read-only scripts.")
)

// These errors abort a script and discard all of its writes.
const (
	errScriptKilled   = Error("ERR Script killed by user with SCRIPT KILL. Nothing was written.")
	errFunctionKilled = Error("ERR Script killed by user with FUNCTION KILL. Nothing was written.")
	errScriptTime     = Error("ERR the script has run for longer than script-time allows; nothing was written")
)

const errScriptAwaited = Error("TRYAGAIN the script was aborted because it was holding up replication, a role change or the shutdown of this node; nothing was written")

// scriptGrace is how long a script may always run. After that, it is aborted if it holds up the store, for example
// during a change of the node's role.
const scriptGrace = 100 * time.Millisecond

// errRestartBatch abandons a batch. Nothing is committed, and the current command or MULTI runs again in a new batch.
// Either a script needs different locks or a batch of its own, or a script, a MULTI or a measured command needs keys to
// be evicted first (checkFinalQuota).
var errRestartBatch = errors.New("the command must be restarted in a new batch")

// Scripts.
//
// A script calls its commands through invoke, like any batch. Its batch locks the keys that the script has declared,
// runs the script, and commits all of its writes as one log entry. So a replica, or a node that recovers from a crash,
// has either all of them or none.
//
// The simple way would be to give each script its own batch and lock the whole namespace, which is in effect what
// single-threaded Redis does. But then one slow script would stall all of a tenant's clients, and each quick script
// would cost a commit. So a script first runs in the cheapest way. If that turns out to be wrong, the batch is
// discarded and the script is restarted. Clients can't notice, because a script's writes and published messages become
// visible only at its commit. The cached Script remembers the reason, for later calls:
//
//   - Undeclared: the script accessed a key that it had not declared, which Redis allows. It now locks the whole
//     shard. On an event loop, such scripts still share a batch, which runs them one after the other.
//   - Publishes: the script publishes messages, so it must first wait for other clients' earlier SUBSCRIBE commands.
//
// A script that shares its batch is also restarted if it is aborted, or uses up its budget (batch_interrupt.go). That is only
// remembered if it has read the clock or a random pick (attempt_inputs.go).
//
// What must hold:
//
//   - A script that raises an error keeps its earlier writes, as in Redis. A script that is aborted keeps nothing. The
//     causes of an abort are a namespace limit, a full disk, the time limit, the memory limit and SCRIPT KILL.
//   - A running script takes no further locks, so it can't deadlock with another batch. A blocking command replies at
//     once, as it does in a transaction.
//   - The script's commands use a copy of the batch's Ctx, whose Out goes to the script. They have exactly the client's
//     rights.
//
// script_busy.go handles long-running scripts and the clients that wait for them.

// scriptState is what a session remembers about its scripts.
type scriptState struct {
	running bool // A script is calling commands.
	debug   bool // SCRIPT DEBUG asked for the debugger for the next script.
}

// scriptCall is the state of one running script. It implements script.Host.
type scriptCall struct {
	ctx       Ctx // The context for the commands that the script calls.
	outer     *Ctx
	script    *script.Script
	writes    bool          // The script is allowed to write.
	declared  slotspan.Span // The slots of the script's keys, or of its transaction.
	call      planned
	cmd       redcon.Command
	positions []int
	panicked  any
	restart   bool // The script needs other locks or its own batch, and must be restarted.
	long      longscript.Script
	cost      ScriptCost       // The script's share of the rate limits. Counted only if the namespace has limits.
	hotKeys   *hotkeys.Pending // Nil unless a request for hot keys is in progress.

	causeRemembered bool // The Script records why it is restarted, so later calls won't be.
	ignoresReply    bool // The script doesn't use the reply of its next command.
	heldLogLines    int  // The lines of redis.log that have not been shown yet.
}

// ScriptMemoryBytes returns the memory that is reserved for the Lua values of running scripts, in bytes.
func (e *Executor) ScriptMemoryBytes() int { return e.scripts.ReservedBytes() }

// runScript executes a script within the current batch. If the script is aborted or must be restarted, runScript panics
// with a store.Refusal, which ends the batch without a commit.
func (c *Ctx) runScript(x *script.Execution) {
	sc := c.scratch
	h := sc.script
	if sc.script = nil; h == nil {
		h = new(scriptCall)
	}
	h.ctx, h.outer, h.script, h.writes = *c, c, x.Script, c.Flags&family.FlagWrite != 0
	h.ctx.Client, h.ctx.Scripted = &h.ctx, true
	if c.Session.multi.open {
		h.declared = c.Session.multi.span()
	} else {
		c.Session.addToSpan(&h.declared, c.planned.cmd, c.Args)
	}
	c.planned.unshardable = !c.Session.ns.sharded && !h.declared.OneSlot()
	c.planned.readVolatile = false
	x.Host = h
	x.Inputs = h
	x.Work = sc.work
	if c.shared && !sc.work.Limited() {
		x.Steps = sharedSteps
	}
	if c.planned.monitored = c.ex.sessions.monitors.HasMonitorFor(&c.Session.auth.grant); c.planned.monitored {
		c.ex.addMonitorLine(sc, c.Session, c.planned.cmd, c.Args)
	}
	h.hotKeys = nil
	if !c.Session.isExempt() {
		h.hotKeys = c.ex.stats.hotKeys.For(c.Session.auth.grant.NamespaceID).NewPending()
	}
	outermost := !c.Session.multi.running
	if x.Script.Flags&script.AllowOOM != 0 {
		sc.margin.allow()
	}
	from := c.Out.Len()
	err := h.execute(x)
	_ = c.Out.TakeRefusal() // An error that the script returns is its own, whatever its code.
	if errors.Is(err, work.ErrSpent) {
		h.panicked = work.ErrSpent
	}
	if outermost {
		if err == nil && h.panicked == nil && !h.restart {
			err = sc.checkFinalQuota(c.Session)
			h.restart = errors.Is(err, errRestartBatch)
			if h.restart && c.planned.readVolatile {
				h.causeRemembered = sc.noteShortage(c.Session, &h.script.History)
			}
		}
		sc.margin = marginUndecided
	}
	panicked, again := h.panicked, h.runsAgainAfter(err)
	if again {
		h.noteDiscarded()
	} else if !isPrimaryChange(err) {
		h.record(c.Out.Len() - from)
	}
	*h = scriptCall{positions: h.positions[:0]}
	sc.script = h
	switch {
	case panicked != nil:
		panic(panicked)
	case again:
		panic(store.Refusal{Err: errRestartBatch})
	case err != nil:
		c.ex.stats.scriptsEnded.Add(1)
		c.Session.countIfShardRefusal(c.planned, ErrorText(err))
		panic(store.Refusal{Err: err})
	}
}

// runsAgainAfter reports whether a script that has ended with err is discarded and tried again.
func (h *scriptCall) runsAgainAfter(err error) bool {
	switch h.panicked {
	case nil:
		return h.restart || err != nil && h.outer.shared
	case work.ErrSpent, store.Refusal{Err: store.ErrLockTaken}:
		return true
	}
	return h.restart
}

// record accounts for a script that has run to its end. The rate limits can't wait for the end of the batch, because they apply to its
// next command.
func (h *scriptCall) record(replyBytes int) {
	c := h.outer
	if c.planned.alone {
		h.script.History.NoteCallAlone()
	}
	if h.hotKeys != nil {
		c.scratch.addEffect(attempt.Effect{Kind: attempt.HotKeys, Show: h.hotKeys.Flush})
	}
	if c.Session.ns.restrictions != nil && !c.planned.repeated {
		c.chargeScript(h.cost, replyBytes)
	}
}

// execute runs the script, and restores the session's state afterwards, even if the interpreter panics.
func (h *scriptCall) execute(x *script.Execution) error {
	c, s := h.outer, h.outer.Session
	db, running, scripted := s.DB, s.multi.running, s.script.running
	s.multi.running, s.script.running = true, true // As in MULTI, commands don't block, and messages wait for the commit.
	defer func() {
		s.multi.running, s.script.running = running, scripted
		if s.DB != db {
			s.selectDB(db)
		}
		h.removeFromLongScripts()
		c.Looks, c.Limited = h.ctx.Looks, h.ctx.Limited
	}()
	return c.ex.scripts.Run(x)
}

// sharedSteps is how many interpreter steps a script may take in a batch that it shares with other commands, if it
// has no budget of work: about 100 µs.
const sharedSteps = 100_000

// Call executes a command for the script's redis.call or redis.pcall.
func (h *scriptCall) Call(args [][]byte, out *family.Reply) (err error) {
	defer func() {
		if r := recover(); r != nil {
			h.panicked = r // runScript panics again after the interpreter has unwound cleanly.
			err = family.ErrInternal
		}
	}()
	c, p := &h.ctx, &h.call
	s := c.Session
	usesReply := !h.ignoresReply
	h.ignoresReply = false
	if c.scratch.journal().IsFull() { // A script that is alone would have shown its effects early.
		if err := h.requireAlone(); err != nil {
			return err
		}
	}
	if refusal := h.runPrechecks(args); refusal != "" {
		out.Error(string(refusal))
		if p.cmd != nil {
			c.scratch.effects.scripts.find(s, p.cmd).rejected++
		}
		return nil
	}
	if refusal := h.checkSlots(args); refusal != noRefusal {
		return refusal
	}
	if h.restart = h.mustRestart(args); h.restart {
		return errRestartBatch
	}
	if !p.cmd.isInterruptible() {
		c.scratch.work.RequireUnlimited()
	}
	h.cmd.Args = args
	if s.ns.restrictions != nil {
		if c.scratch.checkLimits(s, p, &h.cmd); p.kind == kindRefused {
			return Error(p.refusal)
		}
	}
	if p.flags&family.FlagWrite != 0 && p.cmd.needsDiskSpace() {
		c.Tx.AllowGrowth()
	}
	if p.mayReadEffects() {
		if err := h.requireAlone(); err != nil {
			return err
		}
		c.scratch.showEffectsEarly()
	}
	if usesReply && p.cmd.has(family.TraitVolatile) {
		if err := h.BeforeVolatileRead(); err != nil {
			return err
		}
	}
	return h.invoke(args, out)
}

// invoke executes the command that Call has planned and admitted.
func (h *scriptCall) invoke(args [][]byte, out *family.Reply) error {
	c, p := &h.ctx, &h.call
	s := c.Session
	c.Out = out
	began, from := c.ex.elapsed(), out.Len()
	c.since, p.monitored = began, true
	refusal := c.ex.invoke(c.scratch, c, p, args)
	if c.slowThreshold == timingOff { // Otherwise invoke has already read the clock.
		c.since = c.ex.elapsed()
	}
	c.scratch.effects.scripts.add(s, p, c.since-began)
	if h.hotKeys != nil {
		h.hotKeys.Count(&p.cmd.Spec, s.DB, args)
	}
	if h.outer.planned.monitored {
		c.ex.addMonitorLine(c.scratch, s, p.cmd, args)
	}
	if s.ns.restrictions != nil {
		c.scratch.noteMarginUse(s.ns.restrictions, p, out.Bytes()[min(from, out.Len()):])
		h.cost.add(ScriptCost{1, uint64(argumentsSize(args, 0)), uint64(max(out.Len()-from, 0))})
	}
	if refusal != noRefusal {
		return refusal
	}
	return store.CheckTxSize(c.Tx)
}

// runPrechecks runs the prechecks that apply to a script's command, and plans the command in h.call. It returns the
// errors that Redis uses in scripts.
func (h *scriptCall) runPrechecks(args [][]byte) Error {
	c := &h.ctx
	cand := &c.scratch.candidate
	*cand = candidate{ex: c.ex, session: c.Session, args: args, primary: c.handle.Primary()}
	defer func() { *cand = candidate{} }()
	h.call = planned{}
	if checkKnown(cand) != "" || cand.cmd.subs != nil && len(args) > 1 && cand.cmd.ArityOK(len(args)) {
		return errScriptUnknown
	}
	cmd := cand.cmd
	h.call.cmd = cmd
	switch {
	case checkArity(cand) != "":
		return errScriptArity
	// Blocking commands, WAIT and WAITAOF are allowed. They reply at once, as in a transaction.
	case cmd.Flags&family.FlagNoScript != 0, cmd.Flags&(family.FlagNetwork|family.FlagBlocking) == family.FlagNetwork:
		return errScriptCommand
	}
	for _, check := range [...]precheck{checkScope, checkPermissions} {
		switch refusal := check(cand); {
		case cand.ownError:
			return Error(refusal)
		case refusal != "":
			cand.logRefusal(c.scratch, refusal)
			return "ERR ACL failure in script: " + Error(strings.TrimPrefix(strings.TrimPrefix(refusal, "NOPERM "), "ERR "))
		}
	}
	if cmd.Flags&family.FlagNotes != 0 && h.readOnly() {
		return errScriptReadOnly
	}
	if !h.writes && writesOrPublishes(cmd.Flags) {
		if c.handle.Primary() || h.readOnly() {
			return errScriptReadOnly
		}
		return errReadOnly
	}
	for _, check := range [...]precheck{checkNames, checkDatabases} {
		if refusal := check(cand); refusal != "" {
			return Error(refusal)
		}
	}
	h.call.flags = cand.flags(c.handle.Store())
	if !h.writes {
		h.call.flags &^= family.FlagWrite // A read that updates a stored cache, such as PFCOUNT, may have been given FlagWrite.
	}
	h.call.kind = kindPlain
	if cmd.usesStore() {
		h.call.kind = kindData
	}
	return ""
}

// mustRestart reports whether a command can't run in the current batch, so that the script must be restarted. It
// records the reason for the next attempt.
func (h *scriptCall) mustRestart(args [][]byte) bool {
	outer, p := h.outer, &h.call
	switch {
	case !h.holdsLocks(args):
		h.script.Undeclared.Store(true)
		outer.Session.request.scriptFlags |= family.FlagExclusive
	case p.flags&publishes == publishes && outer.Flags&publishes != publishes && !outer.Session.multi.open:
		h.script.Publishes.Store(true)
		outer.Session.request.scriptFlags |= publishes
	default:
		return false
	}
	h.causeRemembered = true
	return true
}

// readOnly reports whether the script is read-only, either by its no-writes flag or because a command such as EVAL_RO
// called it.
func (h *scriptCall) readOnly() bool {
	return h.script.Flags&script.NoWrites != 0 || h.outer.planned.cmd.Flags&family.FlagReadOnly != 0
}

// holdsLocks reports whether the batch holds all locks that the command needs.
func (h *scriptCall) holdsLocks(args [][]byte) bool {
	c, p := &h.ctx, &h.call
	if p.kind != kindData || c.Tx.IsExclusive() {
		return true
	}
	if p.flags&family.FlagExclusive != 0 {
		return false
	}
	db := c.Session.DB
	h.positions = p.cmd.Keys.Positions(args, h.positions[:0])
	other, also := 0, false
	if p.cmd.Other != nil {
		other, also = p.cmd.Other(args)
	}
	for _, at := range h.positions {
		if !c.Tx.HoldsLock(store.HashKey(db, args[at])) || also && !c.Tx.HoldsLock(store.HashKey(other, args[at])) {
			return false
		}
	}
	return true
}

// Allows implements redis.acl_check_cmd.
func (h *scriptCall) Allows(args [][]byte) (allowed, known bool) {
	cand := candidate{ex: h.ctx.ex, session: h.ctx.Session, args: args}
	if checkKnown(&cand) != "" {
		return false, false
	}
	if checkArity(&cand) != "" {
		return cand.mayRunCommand(), true
	}
	return checkScope(&cand) == "" && checkRole(&cand) == "" && cand.ruleDenial().Reason == permission.Allowed, true
}

// scriptLines is how many lines per second the scripts of a namespace may write to the node's log.
const scriptLines = 10

// scriptLevels maps the levels of redis.log to slog levels.
var scriptLevels = [...]slog.Level{slog.LevelDebug, slog.LevelDebug, slog.LevelInfo, slog.LevelWarn}

// Log implements redis.log. Lines beyond the rate limit are dropped.
func (h *scriptCall) Log(level int, text string) {
	if h.heldLogLines >= scriptLines { // The rate limit admits no more at once.
		return
	}
	h.heldLogLines++
	e, st := h.ctx.ex, h.ctx.Session.ns.state
	h.ctx.scratch.addEffect(attempt.Effect{Kind: attempt.LogLine, Text: []byte(text), Show: func() {
		if st.rates.ScriptLogLines.TryCharge(1, scriptLines, e.env.Clock().UnixNano()) {
			e.log.Log(context.Background(), scriptLevels[level], "script log message", "namespace_id", st.id, "text", text)
		}
	}})
}

// Goes is called periodically while a long script runs; on is its running time so far. It returns an error to abort the
// script.
func (h *scriptCall) Goes(on time.Duration) error {
	c := &h.ctx
	if h.long.Call == nil {
		h.long.Call = &longscript.Call{Function: h.script.Function, Args: h.outer.Args, Tx: c.Tx, Shard: c.Session.ns.shard.ID, Since: c.ex.elapsed() - on}
		c.Session.ns.state.long.Add(&h.long)
		c.ex.stats.longScripts.Add(1)
	}
	if on > scriptGrace && c.scratch.requestIsAlone() {
		h.heldLogLines = 0
		c.scratch.showEffectsEarly() // An operator who looks for an endless script must see it in MONITOR.
	}
	if err := store.CheckMemoryYield(c.Tx); err != nil {
		return err
	}
	switch {
	case h.long.Killed() && h.long.IsFunction():
		return errFunctionKilled
	case h.long.Killed():
		return errScriptKilled
	case on > c.ex.limits.ScriptTime:
		c.ex.log.Warn("ended a script that ran for longer than script-time", "namespace_id", c.Session.ns.state.id, "sha", h.script.SHA)
		return errScriptTime
	case on > scriptGrace && c.handle.Primary() && c.handle.Store().RoleChangeOrClosePending():
		return store.ErrQuiesced // The batch is retried, like any write during a change of the primary.
	case on > scriptGrace && c.Tx.ShouldEndSoon():
		return errScriptAwaited
	}
	return nil
}

// removeFromLongScripts removes a script that has ended from the list of long scripts, if Goes has added it.
func (h *scriptCall) removeFromLongScripts() {
	if h.long.Call != nil {
		h.ctx.Session.ns.state.long.Remove(&h.long)
		h.ctx.ex.stats.longScripts.Add(-1)
	}
}

// checkSlots returns the error that aborts a script whose next command leaves the slot of the script's request. In a namespace with
// one shard it only notes that.
func (h *scriptCall) checkSlots(args [][]byte) Error {
	s, span := h.ctx.Session, h.declared
	if h.outer.planned.unshardable {
		return noRefusal
	}
	s.addToSpan(&span, h.call.cmd, args)
	undeclared := span.HasKeys && !h.declared.HasKeys
	if !s.ns.sharded {
		h.outer.planned.unshardable = undeclared || !span.OneSlot()
		return noRefusal
	}
	refusal := s.checkSpan(&span, s.ns.shard, h.call.cmd)
	if refusal == errCrossSlot || undeclared && s.place.pinned == 0 {
		return errScriptSlot
	}
	return refusal
}
