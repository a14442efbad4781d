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
func (e *Executor) transact(sc *scratch, shares []share, lease Lease, data bool) {
	began := e.elapsed()
	for i := range shares {
		if shares[i].session.rules != nil {
			sc.nowNS = e.env.Clock().UnixNano()
			break
		}
	}
	for i := range shares {
		shares[i].from, shares[i].done = shares[i].session.Out.Len(), 0
	}
	sc.ctx = Ctx{Env: e.env, ex: e, lease: lease, scratch: sc, joint: sc.unsettled != nil}
	sc.ctx.shared = sc.ctx.joint || len(shares) > 1 || len(shares[0].plan) > 1 && !shares[0].whole
	sc.ctx.Ctx.Env, sc.ctx.Client = &e.env.Data, &sc.ctx
	frees := false
	if data {
		if s := shares[0].session; s.notify != 0 {
			sc.events.Begin(s.wants)
			defer sc.events.End()
			sc.ctx.Events = &sc.events
		}
		sc.ctx.NS = shares[0].session.namespaceIn(lease.Store())
		sc.ctx.NS.Promise(shares[0].session.durability, lease.View().Revision())
		run := e.lockPlan(sc, shares, lease)
		frees = run.Frees
		if !sc.ctx.NS.Begin(&sc.tx, run) { // what waits for a script waits elsewhere
			for i := range shares {
				shares[i].session.apart, shares[i].session.freed = true, sc.tx.Freed()
			}
			sc.ctx = Ctx{}
			return
		}
		sc.ctx.Tx = &sc.tx
		sc.listen(shares[0].session.stats)
	}
	e.watch(&sc.ctx)
	err := e.callAll(sc, shares)
	if st := shares[0].session.stats; st != nil {
		if err == nil {
			st.looked(&sc.ctx.Looks)
		}
		if n := sc.ctx.Limited; n > 0 {
			st.limited.Add(uint64(n))
		}
	}
	if data {
		sc.settle(err)
		sc.waits += sc.tx.SlowReads()
		sc.rests = sc.tx.RestsOn()
		sc.tx.End()
		sc.reserved.release()
		sc.trim()
	}
	if data && err != nil && e.defersDoubt(sc, shares, lease, err) {
		err = nil
	}
	if sc.ctx.changes != nil && !e.keepsInvalidations(shares, lease, err) {
		defer e.distrustAll(shares)
	}
	sc.ctx = Ctx{}
	if errors.Is(err, errGivenUp) {
		e.withoutScript(sc, shares, lease, data)
		return
	}
	if moves(err) && e.holdRun(shares, lease) {
		return
	}
	if errors.Is(err, store.ErrDiskFull) && refuseAdding(shares, frees) {
		err = errSplit
	}
	if errors.Is(err, errSplit) {
		for i := range shares {
			shares[i].session.Out.Truncate(shares[i].from)
			shares[i].session.Out.Forget()
		}
		for i := range shares {
			e.transact(sc, shares[i:i+1], lease, data)
		}
		return
	}
	total := 0
	for i := range shares {
		total += shares[i].done
		if err != nil {
			shares[i].session.again = false // it has its answer
			shares[i].session.multi.published = nil
			shares[i].session.makeRoomForError()
		}
		if err != nil && shares[i].whole {
			shares[i].failed(err)
		} else if err != nil {
			e.replace(sc, &shares[i], err)
		} else if data && sc.tx.Index() > 0 {
			shares[i].session.wrote(writtenIn(lease.Store(), sc.tx.Index()))
		}
	}
	each := (e.elapsed() - began) / time.Duration(max(total, 1))
	for i := range shares {
		e.book(&shares[i], each)
	}
}

// withoutScript goes on after a script has given up, whose run has left nothing behind: it executes what stands before the script, if
// anything does. The script is planned anew, to run alone.
func (e *Executor) withoutScript(sc *scratch, shares []share, lease Lease, data bool) {
	sh := &shares[0]
	before := sh.done - 1
	sh.undo()
	sh.done, sh.session.apart = 0, true
	if before > 0 && !sh.whole {
		sh.most = before
		e.transact(sc, shares, lease, data)
		sh.most = 0
	}
}

// lockPlan names the locks that the run needs.
func (e *Executor) lockPlan(sc *scratch, shares []share, lease Lease) store.Run {
	sc.hashes = sc.hashes[:0]
	r := store.Run{Revision: lease.View().Revision(), Frees: true, Gathered: sc.unsettled != nil, Waits: sc.stalls, Memory: shares[0].session.Memory()}
	for i := range shares {
		sh := &shares[i]
		db := sh.session.DB
		if sh.whole {
			sc.hashes = sh.wholeLocks(sc.hashes)
		}
		sh.keys = 0
		for k := range sh.plan {
			p, args := &sh.plan[k], sh.cmds[k].Args
			r.Bytes += len(sh.cmds[k].Raw)
			if p.kind != kindData {
				db = sh.selects(p, db, args)
				continue
			}
			r.Write = r.Write || p.flags&family.FlagWrite != 0
			r.Script = r.Script || p.script != nil
			r.Exclusive = r.Exclusive || p.flags&family.FlagExclusive != 0
			r.Frees = r.Frees && !p.cmd.adds()
			sc.positions = p.cmd.Keys.Positions(args, sc.positions[:0])
			r.Walks = r.Walks || len(sc.positions) == 0
			sh.keys += len(sc.positions)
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
	if b := &shares[0].session.stats.waiting; r.Write && !r.Exclusive && b.any.Load() > 0 {
		b.cover(sc, shares)
	}
	r.Hashes = sc.hashes
	return r
}

// callAll calls the planned commands until the replies, or the rows that they hold, get large, then
// commits. Where a command panics, the run ends with it, and nothing was written.
func (e *Executor) callAll(sc *scratch, shares []share) (err error) {
	committing := false
	defer func() {
		r := recover()
		switch {
		case r == nil:
		case committing:
			e.log.Error("commit panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
			for i := range shares {
				shares[i].session.closing = true
			}
			err = errMaybe
		case len(shares) > 1:
			err = errSplit
		default:
			sh := &shares[0]
			err = e.panicked(sh.session, sc.ctx.lease, r)
			if sh.done < len(sh.plan) { // else it was a waiter's, behind the last one of a transaction
				sh.plan[sh.done].kind = kindData // its reply is replaced too
				sh.plan[sh.done].end = sh.session.Out.Len()
				sh.done++
			}
		}
	}()
	replies, expected := 0, 0
	for i := range shares {
		if i == expected {
			expected += sc.expect(shares[i:])
		}
		sh := &shares[i]
		more, err := e.call(sc, sh, e.limits.RunBytes-replies, len(shares) > 1)
		if err != nil {
			return err
		}
		if replies += sh.session.Out.Len() - sh.from; !more {
			break
		}
	}
	if sc.ctx.Tx == nil {
		e.announce(sc, shares[0].session)
		return nil
	}
	committing = true
	return e.commit(sc, shares[0].session)
}

// call calls the commands of one share until there are more than room bytes of replies, or the run gets large. more says
// that the run may go on; an error that nothing of it must happen. others says that the run has other shares.
func (e *Executor) call(sc *scratch, sh *share, room int, others bool) (more bool, err error) {
	c, s := &sc.ctx, sh.session
	c.serves(s)
	if c.changes != nil {
		s.takeInvalidations(true)
		sh.from = s.Out.Len()
	}
	if sh.whole {
		if c.Tx != nil && s.multi.watched.Changed(c.Tx) {
			return false, errChanged
		}
		s.Out.Array(len(sh.plan))
	}
	for i := range sh.plan {
		if sh.most > 0 && i == sh.most {
			return false, nil
		}
		p := &sh.plan[i]
		if s.rules != nil && p.kind != kindRefused {
			e.ask(sc, s, p, &sh.cmds[i])
			if sh.whole && p.kind == kindRefused {
				return false, Error(p.refusal)
			}
		}
		switch p.kind {
		case kindRefused:
			s.refuse(p)
		case kindQueue:
			s.queue(p.cmd, &sh.cmds[i])
		case kindAnswered:
			s.Out.Erred()
			s.Out.RawReply(s.multi.answers[i])
			p.failed = s.Out.Erred()
		default:
			if err := e.callOne(sc, sh, i, others); err != nil {
				return false, err
			}
		}
		sh.done, p.end = i+1, s.Out.Len()
		if sh.whole {
			if c.Tx != nil && sc.tx.Size() > store.MaxRunBytes {
				return false, store.ErrTooLarge
			}
			continue
		}
		if p.end-sh.from > room || s.closing || c.Tx != nil && sc.tx.Full(e.limits.RunBytes) {
			return false, nil
		}
	}
	if len(sc.ready) > 0 {
		e.serve(sc, s)
	}
	return true, nil
}

// callOne calls command i of a share, and serves the clients that wait for what it has written.
func (e *Executor) callOne(sc *scratch, sh *share, i int, others bool) error {
	c, s, p := &sc.ctx, sh.session, &sh.plan[i]
	args, at := sh.cmds[i].Args, s.Out.Len()
	if s.Out.Overflowed() && !sh.whole { // an earlier reply or message is lost, so nothing more is executed
		s.refuseReply(at, family.FlagReadOnly)
		p.failed = true
		return nil
	}
	if w := s.waiter.Load(); w != nil { // it tries again
		args, c.Waited, p.again = w.args, true, true
	}
	s.found = 0
	e.invoke(sc, c, p, args)
	if s.Out.Overflowed() {
		if err := sh.overflowed(i, at, others); err != nil {
			return err
		}
	}
	if !sh.whole {
		if len(sc.ready) > 0 {
			e.serve(sc, s)
		}
		if c.changes != nil {
			s.takeOwn(at)
		}
	}
	s.uncache(p.cmd)
	return nil
}

// commit commits the run, and then, under its locks, sends what it has to tell: so the events of a key come in the order of its
// writes. Nobody waits for those who are told.
func (e *Executor) commit(sc *scratch, s *Session) error {
	if sc.unsettled == nil {
		err := e.commitAs(sc, s, s.durability)
		if errors.Is(err, store.ErrMaybe) && !sc.tx.Wrote() {
			return errUnkept
		}
		return err
	}
	err := e.commitAs(sc, s, store.Later)
	sc.looked = sc.looked || sc.tx.Index() == 0
	if err == nil && s.durability != store.Async {
		*sc.unsettled = max(*sc.unsettled, sc.tx.RestsOn())
	}
	return err
}

func (e *Executor) commitAs(sc *scratch, s *Session, durability store.Durability) error {
	if sc.ctx.eventsSoFar() == 0 && len(s.multi.published) == 0 {
		return sc.tx.Commit(durability)
	}
	if err := sc.tx.Commit(store.Later); err != nil {
		return err
	}
	e.announce(sc, s)
	return sc.tx.Await(durability)
}

// failure returns the reply of a data command whose run has failed with text. A read never answers MAYBE.
func (p *planned) failure(text string) string {
	if text == string(errMaybe) && p.flags&family.FlagWrite == 0 {
		return string(errUnkept)
	}
	return text
}

// replace puts the error in place of the replies of a share's data commands: none of them happened,
// or, for ErrMaybe, nobody knows. Refusals and plain commands keep theirs.
func (e *Executor) replace(sc *scratch, sh *share, err error) {
	out, from := sh.session.Out, sh.from
	sc.spare = sc.spare[:0]
	for i := range sh.plan[:sh.done] { // the replies of data commands may be large, and aren't copied
		p := &sh.plan[i]
		if p.kind != kindData {
			sc.spare = append(sc.spare, out.Bytes()[from:p.end]...)
		}
		from = p.end
	}
	text, rest := ErrorText(err), sc.spare
	out.Truncate(sh.from)
	out.Forget()
	from = sh.from
	for i := range sh.plan[:sh.done] {
		p := &sh.plan[i]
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
