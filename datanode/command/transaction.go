package command

import (
	"context"
	"errors"
	"slices"
	"strings"
	"unsafe"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/shard/slotspan"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/tidwall/redcon"
)

// transaction holds a session's watched keys and the commands that it has queued since MULTI. EXEC executes the
// commands as one batch, which locks their keys and the watched keys and writes one log entry. If the server
// refuses one of the commands, before or while it runs, the whole transaction is refused. Only a command's own error,
// such as WRONGTYPE, appears inside EXEC's reply.
type transaction struct {
	open    bool // MULTI has been called.
	aborted bool // A command was refused since MULTI, so EXEC will fail.
	moved   bool // The transaction is aborted because its namespace has moved.
	resent  bool // EXEC was held by a move on another node, and has come here with the queued commands.
	running bool // EXEC is executing the commands.
	called  int  // The number of commands that an attempt at EXEC has called.
	cmds    []redcon.Command
	raw     chunk[byte]   // Memory for the contents of the queued arguments.
	args    chunk[[]byte] // Memory for the lists of queued arguments.
	flags   family.Flags  // Union of the queued commands' flags.
	traits  family.Traits // Union of their traits.
	writes  bool          // A queued command writes or publishes, so CLIENT PAUSE WRITE delays EXEC.
	bytes   int           // Memory used by cmds.
	// publishes is true if a queued command publishes a message.
	publishes bool
	watched   store.Watched
	// These are the slots of the queued commands and of the watched keys. They are also kept while there is one shard, which may be split.
	queuedSpan, watchedSpan slotspan.Span
	// primaryReplies is set on a replica that has forwarded the transaction. It has one element for each queued
	// command: the primary's reply, or nil if the replica must execute the command itself.
	primaryReplies [][]byte
	saves          bool // The transaction has a BGSAVE. The save starts after the commit, so that it includes all of the writes.
	// The remaining fields are used to undo the transaction's changes to the session if it fails.
	subscriptionChanges []pubsub.Change
	before              connSettings
	formerGrant         *tenant.Grant // The grant that an AUTH in the transaction has replaced, or nil.
	undone              bool          // The last attempt has failed.
}

// chunk hands out short slices of a longer one, so that queueing a command rarely allocates. Its length is the part in use.
type chunk[T any] []T

// The number of elements in a chunk doubles from chunkMin to chunkMax.
const chunkMin, chunkMax = 32, 2048

// take returns n unused elements.
func (c *chunk[T]) take(n int) []T {
	if n > chunkMax/8 { // It would leave too much of the previous chunk unused.
		return make([]T, n)
	}
	if len(*c)+n > cap(*c) {
		*c = make([]T, 0, max(n, chunkMin, min(2*cap(*c), chunkMax)))
	}
	from := len(*c)
	*c = (*c)[:from+n]
	return (*c)[from : from+n : from+n]
}

// committedOnPrimary reports whether the primary has already committed the transaction, so that this replica can't refuse it.
func (t *transaction) committedOnPrimary() bool { return t.primaryReplies != nil }

// queueGrowthMax limits the unused room for commands that a transaction reserves beyond what append would.
const queueGrowthMax = 16 << 10

// queuedArgOverhead is the memory that a queued argument uses in addition to its contents, in bytes.
const queuedArgOverhead = int(unsafe.Sizeof([]byte{}))

// memoryBytes returns the memory that the queued commands and the watched keys use, in bytes.
func (t *transaction) memoryBytes() int { return t.bytes + t.watched.Bytes() }

func (s *Session) beginMulti() {
	s.multi.open = true
	s.activity.queued.Store(1)
}

func (s *Session) noteWatchedSlots(watch *command, args [][]byte) {
	var span slotspan.Span
	s.addToSpan(&span, watch, args)
	s.multi.watchedSpan.Merge(&span)
}

func (s *Session) unwatch() {
	s.resetPrimarySession()
	s.route.router.Unwatch()
	s.multi.watched.Release()
	s.place.watchLost = false
	s.multi.watchedSpan = slotspan.Span{}
	s.activity.watchedKeys.Store(0)
}

// discardMulti discards the session's queued commands and watched keys.
func (s *Session) discardMulti() {
	s.unwatch()
	if s.multi.open {
		s.multi = transaction{}
		s.activity.queued.Store(0)
	}
}

// replyRefusal replies with a planned command's refusal. After MULTI, a refusal makes the later EXEC fail. If EXEC itself is
// refused, the transaction is discarded.
func (s *Session) replyRefusal(p *planned) {
	exec := p.cmd.isExec()
	switch {
	case exec && isRoutingError(p.refusal):
		s.discardMulti()
	case exec:
		s.discardMulti()
		s.Out.Error(execAborted + strings.TrimPrefix(p.refusal, "ERR "))
		return
	case s.multi.open && !s.multi.running:
		s.multi.aborted = true
	}
	s.Out.Error(p.refusal)
}

// queueForExec saves a command for EXEC. It copies the arguments, because the connection's buffer is reused.
func (s *Session) queueForExec(cmd *command, c *redcon.Command) {
	t := &s.multi
	if !t.aborted { // An aborted transaction is never executed, so it needs no copy.
		size := argumentsSize(c.Args, 0)
		held := size + queuedArgOverhead*len(c.Args) + int(unsafe.Sizeof(redcon.Command{})+unsafe.Sizeof(planned{}))
		if cmd.Kind == family.KindMultiPublish { // EXEC keeps each message until the commit.
			held += len(c.Args) * new(Message).Size()
		}
		if !s.reserveBufferMemory(held) {
			t.aborted = true
			s.Out.Error(string(ErrClientMemory))
			return
		}
		if len(t.cmds) == cap(t.cmds) { // append would grow a long list in small steps, and copy it many times.
			t.cmds = slices.Grow(t.cmds, min(len(t.cmds), queueGrowthMax))
		}
		t.cmds = append(t.cmds, copyCommand(c.Args, t.raw.take(size)[:0], t.args.take(len(c.Args))))
		s.addToSpan(&t.queuedSpan, cmd, t.cmds[len(t.cmds)-1].Args)
		t.bytes += held
		t.flags |= cmd.Flags
		t.traits |= cmd.Traits
		t.publishes = t.publishes || cmd.Flags&publishes == publishes
		t.writes = t.writes || writesOrPublishes(cmd.Flags)
	}
	s.activity.queued.Add(1)
	s.Out.SimpleString("QUEUED")
}

// copyCommand copies the contents of a command's arguments into the capacity of raw, and their slices into args.
func copyCommand(from [][]byte, raw []byte, args [][]byte) redcon.Command {
	for i, a := range from {
		raw = append(raw, a...)
		args[i] = raw[len(raw)-len(a) : len(raw) : len(raw)]
	}
	return redcon.Command{Raw: raw, Args: args}
}

// span returns the slots of the queued commands and the watched keys.
func (t *transaction) span() slotspan.Span {
	span := t.queuedSpan
	span.Merge(&t.watchedSpan)
	return span
}

// switchesTracking reports whether a queued command may change which of the transaction's reads are tracked.
func (t *transaction) switchesTracking() bool { return t.traits&family.TraitSwitchesTracking != 0 }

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
