package command

import (
	"errors"
	"fmt"
	"runtime/debug"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
)

// errSplit means that each part of a batch must be executed again as a batch of its own, so that a failure affects only
// the session that caused it. The causes are a panic, an oversized reply, and a full disk that refuses only some of the
// commands.
var errSplit = errors.New("the batch must be split")

// restartBatch executes a failed batch again, or schedules that, if nothing was committed and another attempt can
// succeed. If it returns false, the caller must answer with the error. onlyFrees is true if no command adds data.
func (e *Executor) restartBatch(
	sc *scratch, parts []batchPart, handle StoreHandle, data, onlyFrees bool, err error,
) bool {
	switch {
	case errors.Is(err, errRestartBatch):
		e.restartWithoutScript(sc, parts, handle, data)
	case isPrimaryChange(err) && e.retryBatch(parts, handle):
	case errors.Is(err, store.ErrDiskFull) && refuseAdding(parts, onlyFrees), errors.Is(err, errSplit):
		for i := range parts {
			parts[i].session.Out.Truncate(parts[i].replyStart)
			parts[i].session.Out.Forget()
		}
		for i := range parts {
			e.transact(sc, parts[i:i+1], handle, data)
		}
	default:
		return false
	}
	return true
}

// restartWithoutScript continues after a script has abandoned its batch, of which nothing was committed. It executes
// the commands before the script again, if there are any. The script is left to be planned again, as a batch of its
// own.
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

// yieldToScript abandons a batch that didn't get its locks because a long script holds them. The sessions wait for the
// script in admit, where they hold no handle and occupy no worker.
func (sc *scratch) yieldToScript(parts []batchPart) {
	for i := range parts {
		script := &parts[i].session.script
		script.needsOwnBatch, script.lockFreed = true, sc.tx.Freed()
	}
	sc.ctx = Ctx{}
}

// failBatch answers the commands of a failed batch with its error.
func (e *Executor) failBatch(sc *scratch, parts []batchPart, err error) {
	for i := range parts {
		part, s := &parts[i], parts[i].session
		s.block.waiting = false // The error is the blocking command's reply.
		s.multi.published = nil
		s.makeRoomForError()
		if part.isMulti {
			part.failMulti(err)
		} else {
			e.replaceReplies(sc, part, err)
		}
	}
}

// replaceReplies replaces the buffered replies of a part's data commands with the error, because none of these commands
// took effect, or, for store.ErrMaybe, because their outcome is unknown. Refused commands and commands that don't use
// the store keep their replies.
func (e *Executor) replaceReplies(sc *scratch, part *batchPart, err error) {
	out, from := part.session.Out, part.replyStart
	sc.spare = sc.spare[:0]
	for i := range part.plan[:part.done] { // Save only the replies that stay. Those of data commands may be large.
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

// failure returns the error reply for a data command whose batch has failed with text. MAYBE says that a write may or
// may not have happened, so a read gets a different error.
func (p *planned) failure(text string) string {
	if text == string(errMaybe) && p.flags&family.FlagWrite == 0 {
		return string(errReadUnconfirmed)
	}
	return text
}

// recoverCommand is deferred around the commands of a batch, and turns a panic into the batch's error. Nothing has
// been committed at that point.
func (e *Executor) recoverCommand(sc *scratch, parts []batchPart, err *error) {
	r := recover()
	switch {
	case r == nil:
	case len(parts) > 1:
		*err = errSplit
	default:
		part := &parts[0]
		*err = e.panicToError(part.session, sc.ctx.handle, r)
		if part.done < len(part.plan) { // Otherwise a blocked client's command panicked, after the MULTI had ended.
			part.plan[part.done].kind = kindData // This makes replaceReplies replace its reply too.
			part.plan[part.done].end = part.session.Out.Len()
			part.done++
		}
	}
}

// recoverCommit is deferred around a commit. After a panic the outcome is unknown, so the batch answers MAYBE and its
// connections end.
func (e *Executor) recoverCommit(parts []batchPart, err *error) {
	if r := recover(); r != nil {
		e.log.Error("commit panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
		for i := range parts {
			parts[i].session.conn.closing = true
		}
		*err = errMaybe
	}
}

// panicToError converts a command's panic into an error. The store panics deliberately with a Refusal, or with Damage
// if it reads corrupt data, which is then recorded in the store. Any other panic is a broken invariant: it is logged
// with its stack, and the connection is closed. handle is nil for a command that has no access to the store.
func (e *Executor) panicToError(s *Session, handle StoreHandle, r any) error {
	if refused, ok := r.(store.Refusal); ok {
		return refused.Err
	}
	if d, ok := r.(store.Damage); ok {
		e.log.Error("command read damaged data", "namespace_id", s.auth.grant.NamespaceID, "err", d.Err)
		if handle != nil {
			handle.Store().NoteDamage(d.Err)
		}
		return d.Err
	}
	e.log.Error("command panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
	s.conn.closing = true
	return family.ErrInternal
}
