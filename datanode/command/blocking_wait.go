package command

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/store"
)

// The waiter's own side of blocking.go: its goroutine waits, and ends the waiting.

// blockState is the state of a session whose command waits.
type blockState struct {
	waiting   bool                    // The command has found nothing, so the session must wait for its keys.
	waiter    atomic.Pointer[waiter]  // Set while the session waits for keys.
	acks      atomic.Pointer[ackWait] // Set during WAIT and WAITAOF.
	delayed   atomic.Bool             // The command waits for anything other than keys, such as the end of a pause.
	unblocked atomic.Pointer[Error]   // In a forwarded session, a CLIENT UNBLOCK that the replica has passed on.
	onWait    func() func()           // See OnWait.
}

// awaitServed has the session wait until it is served, and writes its reply; it returns 0 if its command is to be tried again.
// No lease is held.
func (e *Executor) awaitServed(ctx context.Context, s *Session) int {
	w := s.block.waiter.Load()
	b := w.in
	wake := make(chan struct{})
	s.conn.wake.Store(&wake)
	defer s.conn.wake.Store(nil)
	s.push.release() // they don't wait with it
	if s.block.onWait != nil {
		defer s.block.onWait()()
	}
	var over <-chan time.Time
	if !w.deadline.IsZero() {
		t := time.NewTimer(w.deadline.Sub(e.env.Clock()))
		defer t.Stop()
		over = t.C
	}
	hurried, done := wake, ctx.Done()
	if s.conn.hurried.Load() {
		w.end(noRefusal, true)
	}
	if by := s.block.unblocked.Load(); by != nil {
		w.end(*by, false)
	}
	if w.bytes > waiterLarge && s.output.flush() != nil { // which has the memory counted
		w.end(noRefusal, true)
	}
	for {
		b.mu.Lock()
		state, retry := w.state, w.retry
		if state == stateWaiting && retry {
			w.retry, w.state = false, stateTrying
		}
		b.mu.Unlock()
		switch {
		case state == stateServed:
			e.answerServed(ctx, s, w)
			return 1
		case state == stateEnded && w.refusal == errUnblocked && (s.isForwarded || e.limits.ForwardWrites):
			s.retry.args, s.retry.pending = w.args, s.isForwarded
			e.stopWaiting(s)
			return 0
		case state == stateEnded:
			e.answerUnserved(ctx, s, w)
			return int(bit(!s.retry.pending))
		case state == stateWaiting && retry:
			return 0
		}
		select {
		case <-w.signal:
		case <-over:
			over = nil
			w.end(noRefusal, true)
		case <-hurried:
			hurried = nil
			w.end(noRefusal, true)
		case <-done:
			done = nil
			w.end(noRefusal, true)
		}
	}
}

// answerServed writes the reply that another session's batch has made for the waiter, once that batch is committed. If
// the commit is in doubt the connection ends, because another attempt could take a second element.
func (e *Executor) answerServed(ctx context.Context, s *Session, w *waiter) {
	if w.entry.index > 0 {
		s.recordWrite(w.entry)
	}
	if (w.unconfirmed || !e.awaitCommit(w.dependsOn, s.ns.durability)) && !e.servedReplySurvives(ctx, w) {
		s.conn.drop = true
		return
	}
	s.Out.RawReply(w.out.Bytes())
	e.countTraffic(s, nil, w.out.Len(), 0)
	if int64(w.spent) >= e.tunables.slowThreshold.Load() {
		e.recordSlow(s, w.cmd, w.args, w.spent)
	}
}

// workTime returns how long a command has worked for its reply, of which it took the time since the last one. One that waits is answered
// later, perhaps by others, or never: until then it is in no slow log.
func (b *blockState) workTime(took time.Duration) time.Duration {
	w := b.waiter.Load()
	switch {
	case w == nil:
		return took
	case b.waiting:
		w.spent += took
		return -1
	}
	return took + w.spent
}

// answerUnserved answers for a waiter that nobody has served.
func (e *Executor) answerUnserved(ctx context.Context, s *Session, w *waiter) {
	switch {
	case w.refusal != "":
		s.Out.Error(string(w.refusal))
	case s.isForwarded && (s.conn.hurried.Load() || ctx.Err() != nil):
		s.retry.args, s.retry.pending = w.args, true // its own node tries the next primary
	case s.conn.hurried.Load() || ctx.Err() != nil:
		s.conn.drop = true // the connection ends, and its client has to ask another time
	default:
		s.Out.NullArray()
	}
}

// stopWaiting forgets the session's waiter, if it has one, after its command was answered or given up. A run that serves it
// reads what it was called with, and is waited for.
func (e *Executor) stopWaiting(s *Session) {
	w := s.block.waiter.Load()
	if w == nil {
		return
	}
	w.withdraw()
	w.releaseReply()
	s.block.waiter.Store(nil)
	e.blocked.Add(-1)
}

// servedMeanwhile is asked after a run that has answered so many commands, and hasn't left the session waiting. A run may enlist a waiter and then fail or be
// held, and until the waiter is withdrawn others may serve it. The element is gone from its key then, so it takes the place of the error or of the next try.
func (s *Session) servedMeanwhile(answered int) bool {
	w := s.block.waiter.Load()
	if w == nil || answered == 0 && !s.retry.pending || !w.withdraw() {
		return false
	}
	s.Out.Truncate(s.scratch.parts[0].replyStart)
	s.Out.Forget()
	s.retry.pending = false
	return true
}

// withdraw ends the waiting, and reports whether the waiter was served before that.
func (w *waiter) withdraw() (served bool) {
	for w.end(noRefusal, true); w.busy(); {
		<-w.signal
	}
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	return w.state == stateServed
}

// releaseReply gives back the memory that was charged for the reply which another session's run has written.
func (w *waiter) releaseReply() {
	if w.out != nil {
		w.out.ChargeTo(nil)
	}
}

func (w *waiter) busy() bool {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	return w.state == stateClaimed || w.state == stateAnswered
}

// ReleaseWaiters ends the waiting of all sessions where this node serves no writes any more: what they wait for comes to
// another one.
func (e *Executor) ReleaseWaiters() {
	if e.blocked.Load() == 0 {
		return
	}
	if handle, err := e.node.Acquire(0); err == nil {
		primary := handle.Primary()
		handle.Release()
		if primary {
			return
		}
	}
	for _, s := range append(e.sessions.All(), e.forwardedSessions.all()...) {
		if w := s.block.waiter.Load(); w != nil {
			w.end(errUnblocked, false)
		}
	}
}

// OnWait has begin called whenever a command of the session begins to wait for others, and what it returns when that is over.
func (s *Session) OnWait(begin func() (end func())) { s.block.onWait = begin }

// held returns the size of what a session that waits holds for that, in bytes.
func (w *waiter) held() int {
	if w == nil {
		return 0
	}
	return w.bytes
}

// awaitCommit returns once what others have served the session with is as durable as d says. Where the node serves nothing any more, it is: the store has
// been closed.
func (e *Executor) awaitCommit(index uint64, d store.Durability) bool {
	err := e.node.Settled(index, d)
	return err == nil || errors.Is(err, ErrLoading)
}
