package command

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/tidwall/redcon"
)

// The refusals of commands that a script calls, in Redis' words. The script gets them as error replies.
const (
	errScriptUnknown  = Error("ERR Unknown Redis command called from script")
	errScriptArity    = Error("ERR Wrong number of args calling Redis command from script")
	errScriptCommand  = Error("ERR This Redis command is not allowed from script")
	errScriptReadOnly = Error("ERR Write commands are not allowed from read-only scripts.")
)

// What ends a script. Nothing that it has written stays.
const (
	errScriptKilled   = Error("ERR Script killed by user with SCRIPT KILL. Nothing was written.")
	errFunctionKilled = Error("ERR Script killed by user with FUNCTION KILL. Nothing was written.")
	errScriptTime     = Error("ERR the script has run for longer than script-time allows; nothing was written")
)

const errScriptAwaited = Error("TRYAGAIN the script was ended, since this node's data waits for it; nothing was written")

// scriptGrace is how long a script may go on while all others wait for its end.
const scriptGrace = 100 * time.Millisecond

// errRestartBatch ends a run in which a script can't go on as it was begun. Nothing has happened, and the script has another try.
var errRestartBatch = errors.New("a script has to run in another way")

// Scripts.
//
// A script is one more caller of invoke. Its run takes the locks of the keys that it has declared, calls the script, and commits what the
// script's commands have written: as one entry, so that a replica, or a node that comes back after a crash, has all of it or nothing.
//
// The simple way would be to take the whole namespace for each script, as Redis does with its one thread, in a run of its own. Then one slow
// script would hold up all of a tenant's other clients, and each quick one would cost a commit. So a script is tried in the cheapest way, and
// gives up where that is wrong: the run is dropped, and the script tried again. Clients don't see that, since nothing that a script does is
// seen before its commit; what it publishes waits for that as well. Script remembers what was learned, for later calls:
//
//   - It has touched a key that it had not declared, as Redis allows: it gets the namespace to itself (Undeclared).
//   - It shared a run with other commands, and took too long for them, or failed: it runs alone (Alone). Only short commands, and few steps, are
//     for runs that many connections share.
//   - It publishes: that has to wait for others' SUBSCRIBE (Publishes).
//
// What must hold:
//
//   - A script that raises an error keeps what it has written before, as in Redis. One that is ended from outside keeps nothing: by a limit of
//     the namespace, a full disk, its time, its memory, or SCRIPT KILL.
//   - No lock is taken while a script runs, so no other run can wait for one that waits for it. A command that would have to wait for another
//     client answers as in a transaction.
//   - The commands see their own copy of the run's Ctx, whose Out is the script's. They run with the rights of the client, and no more.
//
// script_busy.go has what happens to scripts that take long, and to those who wait for them.

// scriptState is what a session remembers about its scripts.
type scriptState struct {
	running       bool // A script is calling commands.
	needsOwnBatch bool // The last batch was abandoned, so the next script must not share its batch.
	// lockFreed is set when a batch gives up waiting for a lock that a script holds. It is closed once the lock is free.
	lockFreed <-chan struct{}
	debug     bool // SCRIPT DEBUG asked for the debugger for the next script.
}

// scriptCall is a script that runs, and the Host that it runs on.
type scriptCall struct {
	ctx       Ctx // of the commands that it calls
	outer     *Ctx
	script    *script.Script
	writes    bool // it may
	call      planned
	cmd       redcon.Command
	positions []int
	panicked  any
	restart   bool // it has given up
	long      longScript
	cost      ScriptCost // counted only if the namespace has rules
	trace     scriptTrace
	stats     scriptStats
}

// ScriptBytes is how much memory is reserved for the Lua values of running scripts, in bytes.
func (e *Executor) ScriptBytes() int { return e.scripts.Held() }

// runScript executes a script as a part of the run. It panics with what has ended the script from outside, which ends the run.
func (c *Ctx) runScript(x *script.Execution) {
	sc := c.scratch
	h := sc.script
	if sc.script = nil; h == nil {
		h = new(scriptCall)
	}
	h.ctx, h.outer, h.script, h.writes = *c, c, x.Script, c.Flags&family.FlagWrite != 0
	h.ctx.Client, h.ctx.Scripted = &h.ctx, true
	x.Host = h
	if c.shared {
		x.Steps = sharedSteps
	}
	if c.planned.monitored = c.ex.sessions.monitors.watching(c.Session); c.planned.monitored {
		h.trace.add(c, c.planned.cmd, c.Args)
	}
	from := c.Out.Len()
	err := h.execute(x)
	h.stats.flush(c)
	panicked, again := h.panicked, h.restart
	if panicked == nil && err != nil && !again && c.shared {
		x.Script.SetAlone()
		again = true
	}
	if !again && !isPrimaryChange(err) { // else the next try is shown and charged
		h.trace.flush(c)
		if c.Session.ns.rules != nil {
			c.chargeScript(h.cost, c.Out.Len()-from)
		}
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
		panic(store.Refusal{Err: err})
	}
}

// execute calls the script, and leaves the session as it was, also where the interpreter panics.
func (h *scriptCall) execute(x *script.Execution) error {
	c, s := h.outer, h.outer.Session
	db, running := s.DB, s.multi.running
	s.multi.running, s.script.running = true, true // as in a transaction, nobody waits, and messages are sent after the commit
	defer func() {
		s.multi.running, s.script.running = running, false
		if s.DB != db {
			s.selectDB(db)
		}
		if h.long.script != nil {
			s.ns.state.long.remove(&h.long)
			c.ex.stats.longScripts.Add(-1)
		}
		c.Looks, c.Limited = h.ctx.Looks, h.ctx.Limited
	}()
	return c.ex.scripts.Run(x)
}

// sharedSteps are what a script may take in a run that others wait for: some 100 µs.
const sharedSteps = 20_000

// Call executes a command of the script's.
func (h *scriptCall) Call(args [][]byte, out *family.Reply) (err error) {
	defer func() {
		if r := recover(); r != nil {
			h.panicked = r // and goes on in runScript: the interpreter has to be left in order
			err = family.ErrInternal
		}
	}()
	c, p := &h.ctx, &h.call
	s := c.Session
	if refusal := h.runPrechecks(args); refusal != "" {
		out.Error(string(refusal))
		if p.cmd != nil {
			c.ex.countRejected(s, p.cmd, 1)
		}
		return nil
	}
	if h.restart = h.mustRestart(args); h.restart {
		return errRestartBatch
	}
	h.cmd.Args = args
	if s.ns.rules != nil {
		if c.ex.checkLimits(c.scratch, s, p, &h.cmd); p.kind == kindRefused {
			return Error(p.refusal)
		}
	}
	if p.flags&family.FlagWrite != 0 && p.cmd.adds() {
		c.Tx.Adds()
	}
	if p.kind != kindData { // such as INFO, which shows the script's earlier calls
		h.stats.flush(c)
	}
	c.Out = out
	began, from := c.ex.elapsed(), out.Len()
	c.since, p.monitored = began, true
	c.ex.invoke(c.scratch, c, p, args)
	if c.slowThreshold == timingOff { // else invoke has read the clock
		c.since = c.ex.elapsed()
	}
	h.stats.add(c, p, c.since-began)
	if h.outer.planned.monitored {
		h.trace.add(c, p.cmd, args)
	}
	if s.ns.rules != nil {
		h.cost.add(ScriptCost{1, argumentBytes(args), uint64(max(out.Len()-from, 0))})
	}
	if c.Tx.Size() > store.MaxRunBytes {
		return store.ErrTooLarge
	}
	return nil
}

// runPrechecks sends a command through the gates, with a script's refusals.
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
	case cmd.Flags&family.FlagNoScript != 0, cmd.Flags&(family.FlagNetwork|family.FlagBlocking) == family.FlagNetwork: // WAIT only counts here
		return errScriptCommand
	case cmd.Waits != nil && cmd.Blocks(args): // the others answer as in a transaction
		return Error("ERR " + printable(args[0], 128) + " command is not allowed with BLOCK option from scripts")
	}
	for _, check := range [...]func(*candidate) string{checkScope, checkRole} {
		if refusal := check(cand); refusal != "" {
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
	for _, check := range [...]func(*candidate) string{checkNames, checkDatabases} {
		if refusal := check(cand); refusal != "" {
			return Error(refusal)
		}
	}
	h.call.flags = cand.flags(c.handle.Store())
	if !h.writes {
		h.call.flags &^= family.FlagWrite // which notes may have
	}
	h.call.kind = kindPlain
	if cmd.usesStore() {
		h.call.kind = kindData
	}
	return ""
}

// mustRestart reports whether a command is none for this run, and remembers why.
func (h *scriptCall) mustRestart(args [][]byte) bool {
	run, p := h.outer, &h.call
	switch {
	case !h.holdsLocks(args):
		h.script.Undeclared.Store(true)
		run.Session.retry.scriptFlags |= family.FlagExclusive
	case run.crossConnection && p.kind == kindData && p.flags&family.FlagShort == 0:
		h.script.SetAlone()
	case p.flags&publishes == publishes && run.Flags&publishes != publishes && !run.Session.multi.open:
		h.script.Publishes.Store(true)
		run.Session.retry.scriptFlags |= publishes
	default:
		return false
	}
	return true
}

// readOnly reports whether the script, or who calls it, says that it writes nothing.
func (h *scriptCall) readOnly() bool {
	return h.script.Flags&script.NoWrites != 0 || h.outer.planned.cmd.Flags&family.FlagReadOnly != 0
}

// holdsLocks reports whether the run has the locks that a command needs.
func (h *scriptCall) holdsLocks(args [][]byte) bool {
	c, p := &h.ctx, &h.call
	if p.kind != kindData || h.outer.Flags&family.FlagExclusive != 0 {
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
		if !c.Tx.Holds(store.HashKey(db, args[at])) || also && !c.Tx.Holds(store.HashKey(other, args[at])) {
			return false
		}
	}
	return true
}

// Allows is redis.acl_check_cmd.
func (h *scriptCall) Allows(args [][]byte) (allowed, known bool) {
	cand := candidate{ex: h.ctx.ex, session: h.ctx.Session, args: args}
	if checkKnown(&cand) != "" {
		return false, false
	}
	return checkScope(&cand) == "" && checkRole(&cand) == "", true
}

// scriptLines is how many lines a second the scripts of a namespace may write to the node's log.
const scriptLines = 10

// scriptLevels are slog's for those of redis.log.
var scriptLevels = [...]slog.Level{slog.LevelDebug, slog.LevelDebug, slog.LevelInfo, slog.LevelWarn}

// Log writes a line of redis.log.
func (h *scriptCall) Log(level int, text string) {
	c := &h.ctx
	st := c.Session.ns.state
	if st.rates.scriptLogLines.take(1, scriptLines, c.Env.Clock().UnixNano()) {
		c.ex.log.Log(context.Background(), scriptLevels[level], "a script says", "namespace_id", st.id, "text", text)
	}
}

// Goes decides whether a script that takes long goes on.
func (h *scriptCall) Goes(on time.Duration) error {
	c := &h.ctx
	if h.long.script == nil {
		h.long.begin(h, on)
		c.Session.ns.state.long.add(&h.long)
		c.ex.stats.longScripts.Add(1)
	}
	h.stats.flush(c)
	if on > scriptGrace {
		h.trace.flush(c) // an operator who looks for an endless script must see it
	}
	switch {
	case h.long.killed.Load() && h.long.isFunction():
		return errFunctionKilled
	case h.long.killed.Load():
		return errScriptKilled
	case on > c.ex.limits.ScriptTime:
		c.ex.log.Warn("ended a script that ran for longer than script-time", "namespace_id", c.Session.ns.state.id, "sha", h.script.SHA)
		return errScriptTime
	case on > scriptGrace && c.handle.Primary() && c.handle.Store().Awaited():
		return store.ErrQuiesced // the run is held and executed again, as any write at a change of the primary
	case on > scriptGrace && c.Tx.Awaited():
		return errScriptAwaited
	}
	return nil
}
