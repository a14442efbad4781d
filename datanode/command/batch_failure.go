package command

import (
	"errors"
	"fmt"
	"runtime/debug"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
)

// errSplit means that a batch shared by several sessions must be executed again as one batch per session, so that a
// failure affects only the session that caused it. The causes are a panic, an oversized reply, a transaction that the
// server refuses, and a full disk that refuses only some of the commands.
var errSplit = errors.New("the shared batch failed and must be retried for each session")

// splitIfSharedTransaction returns the error of a batch in which the part's commands have failed with err.
func (part *batchPart) splitIfSharedTransaction(sc *scratch, err error) error {
	if part.isMulti && sc.crossConnection {
		return errSplit
	}
	return err
}

// restartBatch retries a failed batch, either at once or later, if nothing was committed and another attempt can
// succeed. If it returns false, the caller must reply with err. onlyFrees is true if no command of the batch adds data.
func (e *Executor) restartBatch(
	sc *scratch, parts []batchPart, handle StoreHandle, data, onlyFrees bool, err error,
) bool {
	switch {
	case errors.Is(err, errInterrupted):
		e.rerunBeforeInterruption(sc, parts, handle)
	case errors.Is(err, errRestartBatch):
		e.rerunPreceding(sc, parts, handle, data)
	case isPrimaryChange(err) && e.scheduleBatchRetry(parts, handle, err):
		sc.discardEffects()
	case errors.Is(err, store.ErrDiskFull) && refuseAdding(parts, onlyFrees), errors.Is(err, errSplit):
		sc.discardEffects()
		for i := range parts {
			parts[i].rewind()
		}
		for i := range parts {
			switch part := &parts[i]; {
			case part.finalErr != nil:
				part.failMulti(part.finalErr)
				part.done = len(part.plan)
			case part.isMulti && sc.crossConnection:
				part.session.request.ownBatch = true
				part.withdraw()
			case part.hasCommandsLeft():
				e.runBatchTx(sc, parts[i:i+1], handle, data)
			}
		}
	default:
		return false
	}
	return true
}

// rerunPreceding handles a batch that was discarded with errRestartBatch, by a script, a MULTI or a measured command. It
// executes the commands that precede that command again, if there are any. The caller then runs the command in a batch
// of its own. A MULTI is restarted as a whole.
func (e *Executor) rerunPreceding(sc *scratch, parts []batchPart, handle StoreHandle, data bool) {
	sc.discardEffects()
	part := &parts[0]
	before := part.done - 1
	part.done = max(before, 0)
	part.rewind()
	part.undo()
	part.session.request.ownBatch = true
	if before > 0 && !part.isMulti {
		plan := part.plan
		part.plan = plan[:before]
		e.runBatchTx(sc, parts, handle, data)
		part.plan = plan
	}
}

// abandonForBusyScript abandons a batch whose locks are held by a long-running script. The batch's sessions then wait for the
// script, without holding a store handle or occupying a network worker.
func (sc *scratch) abandonForBusyScript(parts []batchPart) {
	for i := range parts {
		s := parts[i].session
		s.request.ownBatch = true
		s.request.lockFreed = sc.tx.LockReleased()
		s.stopAttempt(replan)
	}
	sc.ctx = Ctx{}
}

// failBatch answers the commands of a failed batch with its error.
func (e *Executor) failBatch(sc *scratch, parts []batchPart, err error) {
	for i := range parts {
		part, s := &parts[i], parts[i].session
		s.cancelAttemptStop(waitKeys)      // The error is the blocking command's reply.
		if s.cancelAttemptStop(nextStep) { // It is also the reply of a command whose step has failed.
			part.plan[part.done].end = s.Out.Len()
			part.done++
		}
		s.clearReplyOverflow()
		switch {
		case !part.isMulti:
			e.replaceReplies(sc, part, err)
		case part.done > 0 || !sc.crossConnection: // Otherwise the batch has ended before the transaction, which runs in the next.
			part.failMulti(err)
		}
	}
}

// replaceReplies replaces one session's buffered replies with err after its batch has failed. Only the replies of
// commands that use the store are replaced: these commands had no effect or, for store.ErrMaybe, have an unknown
// outcome. All other replies stay.
func (e *Executor) replaceReplies(sc *scratch, part *batchPart, err error) {
	e.replaceFailedReplies(sc, part, func(*planned) error { return err })
}

// replaceFailedReplies is like replaceReplies, but asks errorOf for each command's error. If that is nil, the reply stays.
func (e *Executor) replaceFailedReplies(sc *scratch, part *batchPart, errorOf func(*planned) error) {
	out, from := part.session.Out, part.replyStart
	sc.spare = sc.spare[:0]
	for i := range part.plan[:part.done] { // Copy only the replies that stay. The others may be large.
		p := &part.plan[i]
		if p.kind != kindData || errorOf(p) == nil {
			sc.spare = append(sc.spare, out.Bytes()[from:p.end]...)
		}
		from = p.end
	}
	rest := sc.spare
	out.Truncate(part.replyStart)
	out.ResetErrorCounts()
	from = part.replyStart
	for i := range part.plan[:part.done] {
		p := &part.plan[i]
		if p.kind != kindData || errorOf(p) == nil {
			out.RawReply(rest[:p.end-from])
			rest = rest[p.end-from:]
		} else {
			out.Error(p.failureReply(ErrorText(errorOf(p))))
			p.failed = true
		}
		from = p.end
	}
	if cap(sc.spare) > e.limits.RunBytes {
		sc.spare = nil
	}
}

// failureReply returns the error reply for a command whose batch has failed with the error message text. The MAYBE error
// says that a write may or may not have happened, so a read gets a different error.
func (p *planned) failureReply(text string) string {
	if text == string(errMaybe) && !writesOrPublishes(p.flags) {
		return string(errReadUnconfirmed)
	}
	return text
}

// recoverCommand is deferred around the commands of a batch, and turns a panic into the batch's error. Nothing has
// been committed at that point.
func (e *Executor) recoverCommand(sc *scratch, parts []batchPart, err *error) {
	r := recover()
	sc.work.Stop()
	cause, _ := r.(error)
	switch {
	case r == nil:
	case errors.Is(cause, work.ErrSpent):
		parts[sc.currentPart].dropUnfinishedReply()
		*err = errInterrupted
	case len(parts) > 1, parts[0].isMulti && sc.crossConnection:
		*err = errSplit
	default:
		part := &parts[0]
		*err = e.panicToError(part.session, sc.ctx.handle, r)
		if part.done < len(part.plan) { // If all commands are done, the panic came from serving a blocked client after a MULTI.
			part.plan[part.done].kind = kindData // This makes replaceReplies replace the panicking command's reply too.
			part.plan[part.done].end = part.session.Out.Len()
			part.done++
		}
	}
}

// recoverCommit is deferred around a commit. After a panic it is unknown whether the batch was committed, so its
// clients get a MAYBE error and are disconnected.
func (e *Executor) recoverCommit(parts []batchPart, err *error) {
	if r := recover(); r != nil {
		e.log.Error("commit panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
		for i := range parts {
			parts[i].session.conn.closing = true
		}
		*err = errMaybe
	}
}

// panicToError converts a command's panic into an error. The store panics deliberately in two cases: with store.Refusal
// to reject a command, and with store.Damage when it reads corrupt data. Any other panic is a bug, so its stack is
// logged and the connection is closed. handle is nil for a command that has no access to the store.
func (e *Executor) panicToError(s *Session, handle StoreHandle, r any) error {
	if refused, ok := r.(store.Refusal); ok {
		if errors.Is(refused.Err, store.ErrLockTaken) {
			s.request.exclusive = true
			return errRestartBatch
		}
		return refused.Err
	}
	if d, ok := r.(store.Damage); ok {
		e.log.Error("command read damaged data", "namespace_id", s.auth.grant.NamespaceID, "err", d.Err)
		if handle != nil {
			handle.Store().SetReadOnlyIfCorrupt(d.Err)
		}
		return d.Err
	}
	e.log.Error("command panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
	s.conn.closing = true
	return family.ErrInternal
}

// abandon gives up a batch whose transaction could not begin, because of a move or a long-running script. None of its
// commands was called.
func (sc *scratch) abandon(parts []batchPart) {
	err := sc.tx.PlacementError()
	if err == nil && sc.lacksTurn() {
		parts[0].session.request.long = true
		parts[0].session.stopAttempt(replan)
		sc.ctx = Ctx{}
		return
	}
	if err == nil {
		sc.abandonForBusyScript(parts)
		return
	}
	for i := range parts {
		parts[i].session.holdForMove(err)
	}
	sc.ctx = Ctx{}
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
