package command

import (
	"context"
	"errors"
	"slices"
	"strings"
	"unsafe"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/slotspan"
	"github.com/atolldb/atoll/datanode/command/internal/tracking"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/tidwall/redcon"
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
	// subscriptionChanges and before are used to undo the transaction's changes to the session if it fails.
	subscriptionChanges []pubsub.Change
	before              connSettings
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

// connSettings holds the settings that a client can change for its connection, apart from its token and its
// subscriptions.
type connSettings struct {
	db, proto int
	replies   replyMode
	name      string
	tracking  *tracking.Mode
}

func (s *Session) settings() connSettings {
	return connSettings{s.DB, s.Out.Proto(), s.output.mode, s.Name(), s.tracking.Mode()}
}

func (s *Session) restoreSettings(to connSettings) {
	s.selectDB(to.db)
	s.setProto(to.proto)
	s.output.mode = to.replies
	s.info.setName(to.name)
	s.setTracking(to.tracking)
}

// queueGrowthMax limits the unused room for commands that a transaction reserves beyond what append would.
const queueGrowthMax = 16 << 10

// queuedArgOverhead is the memory that a queued argument uses in addition to its contents, in bytes.
const queuedArgOverhead = int(unsafe.Sizeof([]byte{}))

// memoryBytes returns the memory that the queued commands and the watched keys use, in bytes.
func (t *transaction) memoryBytes() int { return t.bytes + t.watched.Bytes() }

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

func (s *Session) beginMulti() {
	s.multi.open = true
	s.activity.queued.Store(1)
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

func (s *Session) noteWatchedSlots(watch *command, args [][]byte) {
	var span slotspan.Span
	s.addToSpan(&span, watch, args)
	s.multi.watchedSpan.Merge(&span)
}

func unwatch(c *Ctx) {
	if !c.Session.multi.running { // EXEC unwatches when it ends. Until then it needs the watches, in case it is retried.
		c.Session.unwatch()
	}
	c.Out.OK()
}

func (s *Session) unwatch() {
	s.resetPrimarySession()
	s.route.router.Unwatch()
	s.multi.watched.Release()
	s.place.watchLost, s.multi.watchedSpan = false, slotspan.Span{}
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

// checkTransaction refuses commands that aren't allowed in a transaction.
func checkTransaction(c *candidate) string {
	t := &c.session.multi
	if t.open && !t.running && c.cmd.Flags&family.FlagNoMulti != 0 {
		return string(errNoMulti)
	}
	return ""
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

// answerWhileLoading refuses a command on a node that has no data to serve yet. As in Redis, MULTI and DISCARD are
// accepted. If MULTI were refused and loading then ended, the rest of a pipelined transaction would run as separate
// commands.
func (e *Executor) answerWhileLoading(s *Session, args [][]byte, why error) {
	p := planned{refusal: ErrorText(why)}
	if s.multi.open {
		p.cmd = find(e.table.byName, args[0])
	}
	switch {
	case !s.multi.open && e.table.kindOf(args) == family.KindMulti && s.auth.grant.Valid() && e.runPrechecks(&candidate{ex: e, session: s, args: args}) == "":
		s.beginMulti()
	case s.multi.open && e.table.kindOf(args) == family.KindDiscard && len(args) == 1:
		s.discardMulti()
	default:
		s.replyRefusal(&p)
		return
	}
	s.Out.OK()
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
	s.multi.running, s.multi.before = true, s.settings()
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
		e.runBatchTx(s.scratch.get(), part[:], handle, t.watched.Len() > 0 || usesData(part[0].plan))
		s.scratch.get().tx.ThrottleForExpiry(nil)
	}
}

// planMulti plans the queued commands, and so decides whether the server admits the transaction. It returns the first
// refusal. The prechecks have passed when the commands were queued, but replicas, roles and rights may have changed since.
func (e *Executor) planMulti(part *batchPart, handle StoreHandle) Error {
	s := part.session
	t, c, writeRefusal := &s.multi, &s.scratch.get().candidate, storeWriteRefusal(handle.Store())
	defer func() { *c = candidate{} }()
	part.plan = make([]planned, len(t.cmds))
	for i := range t.cmds {
		p := &part.plan[i]
		*c = candidate{ex: e, session: s, args: t.cmds[i].Args, store: handle.Store(), handle: handle, primary: handle.Primary(), writeRefusal: writeRefusal}
		if t.committedOnPrimary() && t.primaryReplies[i] != nil {
			*p = planned{cmd: e.table.resolve(c.args), kind: kindAnswered, limitsChecked: true}
			continue
		}
		*p = c.planCommand()
		e.applyRoute(s, &c.dest, nil)
		switch {
		case p.kind == kindRefused && !c.ownError && !t.committedOnPrimary():
			c.logRefusal(s.scratch.get(), p.refusal)
			e.flushDenials(s.scratch.get())
			return Error(p.refusal)
		case p.kind == kindPlain && p.cmd.Kind == family.KindScriptLoad: // Load the script now, so that a later EVALSHA can be planned.
			_, _ = s.ns.state.scripts.Load(c.args[2]) // The command reports any error when it runs.
		}
	}
	return noRefusal
}

// callTransaction takes the place of callSessionCommands for the queued commands of a transaction.
func (e *Executor) callTransaction(sc *scratch, part *batchPart, room int, others bool) (more bool, err error) {
	s, tx := part.session, sc.ctx.Tx
	switch {
	case tx == nil:
	case part.watchChanged || s.multi.watched.Changed(tx):
		if !sc.crossConnection {
			return false, errChanged
		}
		part.skipTransaction()
		return true, nil
	case s.multi.watched.MayChangeAtCommit(tx): // The next batch can tell.
		return false, nil
	case s.ns.sharded && !s.multi.committedOnPrimary() && !s.multi.queuedSpan.Within(s.ns.shard.Slots):
		panic("command: a transaction has reached a shard that doesn't have its slot") // Its writes would be lost.
	}
	sc.work.Start(e.budgetFor(s.multi.called == len(part.plan)))
	s.Out.Array(len(part.plan))
	for i := range part.plan {
		part.plan[i].repeated = i < s.multi.called
		answered, err := e.answerCommand(sc, part, i, others)
		if !answered {
			return false, err
		}
		s.multi.called = max(s.multi.called, part.done)
		if err := store.CheckTxSize(tx); err != nil {
			return false, err
		}
	}
	if err := e.endPart(sc, part); err != nil {
		return false, err
	}
	sc.work.Stop()
	return !sc.batchIsFull(part, room), nil
}

// undo reverts the effects of a failed batch on one session. It discards the session's replies.
// For a MULTI, it also restores the connection's settings and subscriptions.
func (part *batchPart) undo() {
	s := part.session
	if part.isMulti {
		s.multi.saves = false
		s.restoreSettings(s.multi.before)
		s.restoreSubscriptions()
	}
	s.Out.Truncate(part.replyStart)
	s.Out.ResetErrorCounts()
}

// failMulti writes the reply to an EXEC that has failed with err, or whose outcome is unknown.
func (part *batchPart) failMulti(err error) {
	part.undo()
	out := part.session.Out
	switch text := ErrorText(err); {
	case errors.Is(err, errChanged):
		out.NullArray()
	case text == string(errMaybe):
		out.Error(text)
	default:
		out.Error(execAborted + strings.TrimPrefix(text, "ERR "))
	}
}

// appendWatchLocks appends the hashes of the session's watched keys, which EXEC must lock too.
func (part *batchPart) appendWatchLocks(dst []uint64) []uint64 {
	return part.session.multi.watched.AppendHashes(dst)
}
