package command

import (
	"context"
	"errors"
	"strings"
	"unsafe"

	"github.com/atolldb/atoll/datanode/command/family"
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
	errOtherNamespace = Error("ERR the token is of another namespace, where a transaction can't go on")
	execAborted       = "EXECABORT Transaction discarded because of: "
)

// errChanged says that a key has changed that a transaction's session watches.
var errChanged = errors.New("a watched key has changed")

// transaction is what a session watches, and the commands that it has sent since MULTI. EXEC executes them as one run:
// under the locks of all their keys and of those that are watched, as one part of one entry of the log. What the rules
// of the namespace or the store refuse of it, they refuse all of.
type transaction struct {
	open    bool // MULTI was called
	aborted bool // a command was refused since: EXEC will be
	running bool // EXEC is executing
	cmds    []redcon.Command
	flags   family.Flags // of all of them
	writes  bool         // rows, or messages: a pause of writes holds EXEC up
	bytes   int          // of cmds
	// publishes says that one of them does.
	publishes bool
	watched   store.Watched
	// published is what the commands of a running one have published: it is sent once they are committed.
	published []queuedMessage
	// primaryReplies are the primary's replies to the commands that it has executed, nil for others; this node executes the rest.
	primaryReplies [][]byte
	saves          bool // BGSAVE was among them: the save begins after the commit, and has all of it
	// subscriptionChanges and before are to take back what it has changed of the session, if it fails.
	subscriptionChanges []subscriptionChange
	before              connSettings
}

// connSettings are what a connection has chosen for itself, but for its token and its subscriptions.
type connSettings struct {
	db, proto int
	replies   replyMode
	name      string
	tracking  *trackingMode
}

func (s *Session) settings() connSettings {
	return connSettings{s.DB, s.Out.Proto(), s.output.mode, s.Name(), s.tracking.mode()}
}

func (s *Session) restoreSettings(to connSettings) {
	s.selectDB(to.db)
	s.setProto(to.proto)
	s.output.mode = to.replies
	s.setName(to.name)
	s.track(to.tracking)
}

// queuedArgOverhead is what a queued argument takes beside its bytes.
const queuedArgOverhead = int(unsafe.Sizeof([]byte{}))

// held returns the size of it all, in bytes.
func (t *transaction) held() int { return t.bytes + t.watched.Bytes() }

func transactionSpecs() []family.Spec {
	const flags = family.FlagNoScript | family.FlagLoading | family.FlagStale
	spec := func(name, since, summary string, more family.Flags, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: 1, Flags: flags | family.FlagSession | more, Scope: family.ScopeTenant, Group: "transactions",
			Since: since, Summary: summary, Run: onSession(run)}
	}
	return []family.Spec{
		spec("multi", "1.2.0", "Opens a transaction: what follows is queued.", family.FlagFast|family.FlagInMulti, multi),
		spec("exec", "1.2.0", "Runs what was queued as one, unless a watched key has changed.", family.FlagInMulti, exec),
		spec("discard", "2.0.0", "Drops what was queued, and closes the transaction.", family.FlagFast|family.FlagInMulti, discard),
		spec("unwatch", "2.2.0", "Stops watching keys.", family.FlagFast, unwatch),
		{Name: "watch", Arity: -2, Flags: flags | family.FlagFast | family.FlagWatch | family.FlagInMulti, Scope: family.ScopeTenant, Group: "transactions",
			Keys: family.At("1..-1 RO"), Since: "2.2.0",
			Summary: "Has the next EXEC run nothing if one of these keys changes before it.", Run: onSession(watch)},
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

// beginMulti opens a transaction.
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

// watch runs under the locks of the keys, so that it sees each write of them as a whole, before or after.
func watch(c *Ctx) {
	if c.Session.multi.open {
		c.Fail(errWatchInMulti)
		return
	}
	for _, key := range c.Args[1:] {
		next := datatype.Space{Tx: c.Tx, DB: c.DB}.NextField(key)
		c.Session.multi.watched.Watch(c.Tx, c.DB, key, next)
	}
	c.Session.activity.watchedKeys.Store(int32(c.Session.multi.watched.Len()))
	c.Out.OK()
}

func unwatch(c *Ctx) {
	if !c.Session.multi.running { // EXEC does it at its end: one that is held needs the watches for its next try
		c.Session.unwatch()
	}
	c.Out.OK()
}

func (s *Session) unwatch() {
	s.resetPrimarySession()
	s.multi.watched.Release()
	s.activity.watchedKeys.Store(0)
}

// discardMulti forgets the session's transaction, and what it watches.
func (s *Session) discardMulti() {
	s.unwatch()
	if s.multi.open {
		s.multi = transaction{}
		s.activity.queued.Store(0)
	}
}

// checkTransaction is the gate of what a session has begun: EXEC needs the primary if one of its commands does.
func checkTransaction(c *candidate) string {
	t := &c.session.multi
	switch {
	case !t.open || t.running:
	case c.cmd.Flags&family.FlagNoMulti != 0:
		return string(errNoMulti)
	case c.cmd.Name != "exec" || t.aborted || c.primary || !c.needsPrimary():
	case !c.ex.limits.ForwardWrites:
		return string(errReadOnly)
	default:
		c.inPrimarySession = true
	}
	return ""
}

// refuse answers with the gate's refusal. Between MULTI and EXEC it ends what EXEC could execute; of EXEC itself, all.
func (s *Session) refuse(p *planned) {
	exec := p.cmd != nil && p.cmd.Name == "exec"
	switch {
	case exec:
		s.discardMulti()
		s.Out.Error(execAborted + strings.TrimPrefix(p.refusal, "ERR "))
		return
	case s.multi.open:
		s.multi.aborted = true
	}
	s.Out.Error(p.refusal)
}

// answerWhileLoading refuses a command on a node that is loading. As in Redis, MULTI and DISCARD are accepted: if the node began to serve after it had
// refused a MULTI, it would execute the rest of a pipelined transaction command by command.
func (e *Executor) answerWhileLoading(s *Session, args [][]byte, why error) {
	p := planned{refusal: ErrorText(why)}
	if s.multi.open {
		p.cmd = find(e.table.byName, args[0])
	}
	switch {
	case !s.multi.open && is(args[0], "multi") && s.auth.grant.Valid() && e.runPrechecks(&candidate{ex: e, session: s, args: args}) == "":
		s.beginMulti()
	case s.multi.open && is(args[0], "discard") && len(args) == 1:
		s.discardMulti()
	default:
		s.refuse(&p)
		return
	}
	s.Out.OK()
}

// queue keeps a command for EXEC, in memory of its own.
func (s *Session) queue(cmd *command, c *redcon.Command) {
	t := &s.multi
	if !t.aborted { // else it is never executed
		size := 0
		for _, a := range c.Args {
			size += len(a)
		}
		held := size + queuedArgOverhead*len(c.Args) + int(unsafe.Sizeof(redcon.Command{})+unsafe.Sizeof(planned{}))
		if !s.reserve(held) {
			t.aborted = true
			s.Out.Error(string(ErrClientMemory))
			return
		}
		raw, args := make([]byte, 0, size), make([][]byte, len(c.Args))
		for i, a := range c.Args {
			raw = append(raw, a...)
			args[i] = raw[len(raw)-len(a) : len(raw) : len(raw)]
		}
		t.cmds = append(t.cmds, redcon.Command{Raw: raw, Args: args})
		t.bytes += held
		t.flags |= cmd.Flags
		t.publishes = t.publishes || cmd.Flags&publishes == publishes
		t.writes = t.writes || writesOrPublishes(cmd.Flags)
	}
	s.activity.queued.Add(1)
	s.Out.Simple("QUEUED")
}

// exec executes what was queued since MULTI.
func exec(c *Ctx) {
	s := c.Session
	if !s.multi.open {
		c.Fail(errExecNoMulti)
		return
	}
	defer func() {
		if s.retry.pending { // it is tried again
			s.multi.running = false
			return
		}
		s.discardMulti()
	}()
	if s.multi.aborted {
		c.Fail(errExecAbort)
		return
	}
	if s.primary.watches > 0 { // at another node, which was the primary then
		c.Out.NullArray()
		return
	}
	s.multi.running, s.multi.before = true, s.settings()
	c.ex.executeMulti(s, c.handle)
	if s.multi.saves {
		c.after = c.ex.saveScheduled
	}
}

// saveScheduled begins the save of a transaction's BGSAVE, which has been answered.
func (e *Executor) saveScheduled() {
	if err := e.node.Save(context.Background(), false); err != nil {
		e.log.Warn("the save that a transaction asked for has not begun", "err", err)
	}
}

// executeMulti executes a session's transaction as one run. If a script in it gives up, nothing has happened, and all is planned anew.
func (e *Executor) executeMulti(s *Session, handle StoreHandle) {
	for !e.tryMulti(s, handle) {
		if s.script.lockFreed != nil {
			<-s.script.lockFreed
			s.script.lockFreed = nil
		}
	}
}

func (e *Executor) tryMulti(s *Session, handle StoreHandle) (done bool) {
	t, c := &s.multi, &s.scratch.candidate
	s.script.needsOwnBatch = false
	part := [1]batchPart{{session: s, cmds: t.cmds, isMulti: true, plan: make([]planned, len(t.cmds))}}
	data, unfit := t.watched.Len() > 0, storeWriteRefusal(handle.Store())
	for i := range t.cmds {
		*c = candidate{ex: e, session: s, args: t.cmds[i].Args, store: handle.Store(), primary: handle.Primary(), writeRefusal: unfit}
		if t.primaryReplies != nil && t.primaryReplies[i] != nil {
			part[0].plan[i] = planned{cmd: e.lookupCommand(s, c.args), kind: kindAnswered, limitsChecked: true}
			continue
		}
		part[0].plan[i] = c.planned(handle.Store())
		if p := &part[0].plan[i]; p.kind == kindPlain && p.cmd.full == "script|load" { // for those behind it
			_, _ = e.cacheScript(s.ns.state, t.cmds[i].Args[2]) // its own call tells of an error
		}
		data = data || part[0].plan[i].kind == kindData
	}
	*c = candidate{}
	e.transact(&s.scratch, part[:], handle, data)
	return !s.script.needsOwnBatch
}

// undo takes back what a run has done to its session beside the rows: its replies, and, of a transaction, its choices.
func (part *batchPart) undo() {
	s := part.session
	if part.isMulti {
		s.multi.saves = false
		s.restoreSettings(s.multi.before)
		s.restoreSubscriptions()
	}
	s.multi.published = nil
	s.Out.Truncate(part.replyStart)
	s.Out.Forget()
}

// failMulti answers for a transaction that has not happened, or may have.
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

// appendWatchLocks appends what a transaction locks beside its commands' keys.
func (part *batchPart) appendWatchLocks(dst []uint64) []uint64 {
	return part.session.multi.watched.Hashes(dst)
}
