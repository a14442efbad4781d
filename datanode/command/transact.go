package command

import (
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
)

// errSplit says that a command of a run of several sessions panicked, or that a full disk takes a part of the run: each session's has to be
// tried alone.
var errSplit = errors.New("the run has to be split")

// transact executes the planned commands of sessions of one namespace as one transaction. It may end early: the
// shares tell how far it went.
func (e *Executor) transact(sc *scratch, parts []batchPart, handle StoreHandle, data bool) {
	began := e.elapsed()
	for i := range parts {
		if parts[i].session.ns.rules != nil {
			sc.nowNS = e.env.Clock().UnixNano()
			break
		}
	}
	for i := range parts {
		parts[i].replyStart, parts[i].done = parts[i].session.Out.Len(), 0
	}
	sc.ctx = Ctx{Env: e.env, ex: e, handle: handle, scratch: sc, crossConnection: sc.awaitIndex != nil}
	sc.ctx.shared = sc.ctx.crossConnection || len(parts) > 1 || len(parts[0].plan) > 1 && !parts[0].isMulti
	sc.ctx.Ctx.Env, sc.ctx.Client = &e.env.Data, &sc.ctx
	frees := false
	if data {
		if s := parts[0].session; s.ns.notify != 0 {
			sc.events.Begin(s.ns.wantsEvent)
			defer sc.events.End()
			sc.ctx.Events = &sc.events
		}
		sc.ctx.NS = parts[0].session.namespaceIn(handle.Store())
		sc.ctx.NS.Promise(parts[0].session.ns.durability, handle.View().Revision())
		run := e.lockPlan(sc, parts, handle)
		frees = run.Frees
		if !sc.ctx.NS.Begin(&sc.tx, run) { // what waits for a script waits elsewhere
			for i := range parts {
				parts[i].session.script.needsOwnBatch, parts[i].session.script.lockFreed = true, sc.tx.Freed()
			}
			sc.ctx = Ctx{}
			return
		}
		sc.ctx.Tx = &sc.tx
		sc.listen(parts[0].session.ns.state)
	}
	e.startTiming(&sc.ctx)
	err := e.callAll(sc, parts)
	if st := parts[0].session.ns.state; st != nil {
		if err == nil {
			st.counters.countLookups(&sc.ctx.Looks)
		}
		if n := sc.ctx.Limited; n > 0 {
			st.counters.limited.Add(uint64(n))
		}
	}
	if data {
		sc.finishWaiters(err)
		sc.diskReads += sc.tx.SlowReads()
		sc.dependsOn = sc.tx.RestsOn()
		sc.tx.End()
		sc.reserved.release()
		sc.trim()
	}
	if data && err != nil && e.deferUnconfirmed(sc, parts, handle, err) {
		err = nil
	}
	if sc.ctx.changes != nil && !e.keepsInvalidations(parts, handle, err) {
		defer e.invalidateSessions(parts)
	}
	sc.ctx = Ctx{}
	if errors.Is(err, errRestartBatch) {
		e.restartWithoutScript(sc, parts, handle, data)
		return
	}
	if isPrimaryChange(err) && e.retryBatch(parts, handle) {
		return
	}
	if errors.Is(err, store.ErrDiskFull) && refuseAdding(parts, frees) {
		err = errSplit
	}
	if errors.Is(err, errSplit) {
		for i := range parts {
			parts[i].session.Out.Truncate(parts[i].replyStart)
			parts[i].session.Out.Forget()
		}
		for i := range parts {
			e.transact(sc, parts[i:i+1], handle, data)
		}
		return
	}
	total := 0
	for i := range parts {
		total += parts[i].done
		if err != nil {
			parts[i].session.block.waiting = false // it has its answer
			parts[i].session.multi.published = nil
			parts[i].session.makeRoomForError()
		}
		if err != nil && parts[i].isMulti {
			parts[i].failMulti(err)
		} else if err != nil {
			e.replaceReplies(sc, &parts[i], err)
		} else if data && sc.tx.Index() > 0 {
			parts[i].session.recordWrite(positionIn(handle.Store(), sc.tx.Index()))
		}
	}
	each := (e.elapsed() - began) / time.Duration(max(total, 1))
	for i := range parts {
		e.recordPart(&parts[i], each)
	}
}

// restartWithoutScript goes on after a script has given up, whose run has left nothing behind: it executes what stands before the script, if
// anything does. The script is planned anew, to run alone.
func (e *Executor) restartWithoutScript(sc *scratch, parts []batchPart, handle StoreHandle, data bool) {
	part := &parts[0]
	before := part.done - 1
	part.undo()
	part.done, part.session.script.needsOwnBatch = 0, true
	if before > 0 && !part.isMulti {
		part.callsMax = before
		e.transact(sc, parts, handle, data)
		part.callsMax = 0
	}
}

// lockPlan names the locks that the run needs.
func (e *Executor) lockPlan(sc *scratch, parts []batchPart, handle StoreHandle) store.Run {
	sc.hashes = sc.hashes[:0]
	r := store.Run{Revision: handle.View().Revision(), Frees: true, Gathered: sc.awaitIndex != nil, Waits: sc.onWait, Memory: parts[0].session.Memory()}
	for i := range parts {
		part := &parts[i]
		db := part.session.DB
		if part.isMulti {
			sc.hashes = part.appendWatchLocks(sc.hashes)
		}
		part.keys = 0
		for k := range part.plan {
			p, args := &part.plan[k], part.cmds[k].Args
			r.Bytes += len(part.cmds[k].Raw)
			if p.kind != kindData {
				db = part.dbAfter(p, db, args)
				continue
			}
			r.Write = r.Write || p.flags&family.FlagWrite != 0
			r.Script = r.Script || p.script != nil
			r.Exclusive = r.Exclusive || p.flags&family.FlagExclusive != 0
			r.Frees = r.Frees && !p.cmd.adds()
			sc.positions = p.cmd.Keys.Positions(args, sc.positions[:0])
			r.Walks = r.Walks || len(sc.positions) == 0
			part.keys += len(sc.positions)
			for _, at := range sc.positions {
				sc.hashes = append(sc.hashes, store.HashKey(db, args[at]))
			}
			if p.cmd.Other == nil {
				continue
			}
			if other, ok := p.cmd.Other(args); ok {
				for _, at := range sc.positions {
					sc.hashes = append(sc.hashes, store.HashKey(other, args[at]))
				}
			}
		}
	}
	if b := &parts[0].session.ns.state.blocked; r.Write && !r.Exclusive && b.any.Load() > 0 {
		b.lockDestinations(sc, parts)
	}
	r.Hashes = sc.hashes
	return r
}

// callAll calls the planned commands until the replies, or the rows that they hold, get large, then
// commits. Where a command panics, the run ends with it, and nothing was written.
func (e *Executor) callAll(sc *scratch, parts []batchPart) (err error) {
	committing := false
	defer func() {
		r := recover()
		switch {
		case r == nil:
		case committing:
			e.log.Error("commit panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
			for i := range parts {
				parts[i].session.conn.closing = true
			}
			err = errMaybe
		case len(parts) > 1:
			err = errSplit
		default:
			part := &parts[0]
			err = e.panicToError(part.session, sc.ctx.handle, r)
			if part.done < len(part.plan) { // else it was a waiter's, behind the last one of a transaction
				part.plan[part.done].kind = kindData // its reply is replaced too
				part.plan[part.done].end = part.session.Out.Len()
				part.done++
			}
		}
	}()
	replies, expected := 0, 0
	for i := range parts {
		if i == expected {
			expected += sc.prefetch(parts[i:])
		}
		part := &parts[i]
		more, err := e.callPart(sc, part, e.limits.RunBytes-replies, len(parts) > 1)
		if err != nil {
			return err
		}
		if replies += part.session.Out.Len() - part.replyStart; !more {
			break
		}
	}
	if sc.ctx.Tx == nil {
		e.publishEvents(sc, parts[0].session)
		return nil
	}
	committing = true
	return e.commit(sc, parts[0].session)
}

// callPart calls the commands of one share until there are more than room bytes of replies, or the run gets large. more says
// that the run may go on; an error that nothing of it must happen. others says that the run has other shares.
func (e *Executor) callPart(sc *scratch, part *batchPart, room int, others bool) (more bool, err error) {
	c, s := &sc.ctx, part.session
	c.bindSession(s)
	if c.changes != nil {
		s.takeInvalidations(true)
		part.replyStart = s.Out.Len()
	}
	if part.isMulti {
		if c.Tx != nil && s.multi.watched.Changed(c.Tx) {
			return false, errChanged
		}
		s.Out.Array(len(part.plan))
	}
	for i := range part.plan {
		if part.callsMax > 0 && i == part.callsMax {
			return false, nil
		}
		p := &part.plan[i]
		if s.ns.rules != nil && p.kind != kindRefused {
			e.checkLimits(sc, s, p, &part.cmds[i])
			if part.isMulti && p.kind == kindRefused {
				return false, Error(p.refusal)
			}
		}
		switch p.kind {
		case kindRefused:
			s.refuse(p)
		case kindQueue:
			s.queue(p.cmd, &part.cmds[i])
		case kindAnswered:
			s.Out.Erred()
			s.Out.RawReply(s.multi.primaryReplies[i])
			p.failed = s.Out.Erred()
		default:
			if err := e.callCommand(sc, part, i, others); err != nil {
				return false, err
			}
		}
		part.done, p.end = i+1, s.Out.Len()
		if part.isMulti {
			if c.Tx != nil && sc.tx.Size() > store.MaxRunBytes {
				return false, store.ErrTooLarge
			}
			continue
		}
		if p.end-part.replyStart > room || s.conn.closing || c.Tx != nil && sc.tx.Full(e.limits.RunBytes) {
			return false, nil
		}
	}
	if len(sc.ready) > 0 {
		e.serveWaiters(sc, s)
	}
	return true, nil
}

// callCommand calls command i of a share, and serves the clients that wait for what it has written.
func (e *Executor) callCommand(sc *scratch, part *batchPart, i int, others bool) error {
	c, s, p := &sc.ctx, part.session, &part.plan[i]
	args, at := part.cmds[i].Args, s.Out.Len()
	if s.Out.Overflowed() && !part.isMulti { // an earlier reply or message is lost, so nothing more is executed
		s.refuseReply(at, family.FlagReadOnly)
		p.failed = true
		return nil
	}
	if w := s.block.waiter.Load(); w != nil { // it tries again
		args, c.Waited, p.retried = w.args, true, true
	}
	s.tracking.expiredPushes = 0
	e.invoke(sc, c, p, args)
	if s.Out.Overflowed() {
		if err := part.overflowed(i, at, others); err != nil {
			return err
		}
	}
	if !part.isMulti {
		if len(sc.ready) > 0 {
			e.serveWaiters(sc, s)
		}
		if c.changes != nil {
			s.takeOwnInvalidations(at)
		}
	}
	s.resetCaching(p.cmd)
	return nil
}

// commit commits the run, and then, under its locks, sends what it has to tell: so the events of a key come in the order of its
// writes. Nobody waits for those who are told.
func (e *Executor) commit(sc *scratch, s *Session) error {
	if sc.awaitIndex == nil {
		err := e.commitAndPublish(sc, s, s.ns.durability)
		if errors.Is(err, store.ErrMaybe) && !sc.tx.Wrote() {
			return errReadUnconfirmed
		}
		return err
	}
	err := e.commitAndPublish(sc, s, store.Later)
	sc.hadNoWrite = sc.hadNoWrite || sc.tx.Index() == 0
	if err == nil && s.ns.durability != store.Async {
		*sc.awaitIndex = max(*sc.awaitIndex, sc.tx.RestsOn())
	}
	return err
}

func (e *Executor) commitAndPublish(sc *scratch, s *Session, durability store.Durability) error {
	if sc.ctx.eventsSoFar() == 0 && len(s.multi.published) == 0 {
		return sc.tx.Commit(durability)
	}
	if err := sc.tx.Commit(store.Later); err != nil {
		return err
	}
	e.publishEvents(sc, s)
	return sc.tx.Await(durability)
}

// failure returns the reply of a data command whose run has failed with text. A read never answers MAYBE.
func (p *planned) failure(text string) string {
	if text == string(errMaybe) && p.flags&family.FlagWrite == 0 {
		return string(errReadUnconfirmed)
	}
	return text
}

// replaceReplies puts the error in place of the replies of a share's data commands: none of them happened,
// or, for ErrMaybe, nobody knows. Refusals and plain commands keep theirs.
func (e *Executor) replaceReplies(sc *scratch, part *batchPart, err error) {
	out, from := part.session.Out, part.replyStart
	sc.spare = sc.spare[:0]
	for i := range part.plan[:part.done] { // the replies of data commands may be large, and aren't copied
		p := &part.plan[i]
		if p.kind != kindData {
			sc.spare = append(sc.spare, out.Bytes()[from:p.end]...)
		}
		from = p.end
	}
	text, rest := ErrorText(err), sc.spare
	out.Truncate(part.replyStart)
	out.Forget()
	from = part.replyStart
	for i := range part.plan[:part.done] {
		p := &part.plan[i]
		if p.kind != kindData {
			out.RawReply(rest[:p.end-from])
			rest = rest[p.end-from:]
		} else {
			out.Error(p.failure(text))
			p.failed = true
		}
		from = p.end
	}
	if cap(sc.spare) > e.limits.RunBytes {
		sc.spare = nil
	}
}
