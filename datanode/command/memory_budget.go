package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/budget"
)

// Budget returns the node's memory budget.
func (e *Executor) Budget() *budget.Node { return e.budget }

// Memory returns the account of the session's namespace, nil while the session is in none.
func (s *Session) Memory() *budget.Account {
	if s.ns.state == nil {
		return nil
	}
	return s.ns.state.memory
}

const (
	// argBytes is charged for each argument of a command that has more than argsFree. It covers what most commands build from their arguments:
	// parsed numbers, ids, and sets of names. A command that needs more for each argument charges that itself.
	argBytes = 64
	argsFree = 256
)

// ErrClientMemory is the last reply of a connection for whose buffers client-memory has no room.
const ErrClientMemory = Error("LIMIT client-memory: the buffers of all clients hold too much, nothing of the command was executed, the connection ends")

// reserve counts n bytes for the connection's buffers before the session allocates them. If client-memory has no room, it reports false, and the
// connection ends after the reply. Small amounts are counted after the batch, with the other buffers.
func (s *Session) reserve(n int) bool {
	if n < budget.Free {
		return true
	}
	ok := s.Out.Announce(n)
	s.conn.closing = s.conn.closing || !ok
	return ok
}

// dropReply takes back a reply that has overflowed, which began at at, and returns the error for a command that has written nothing. Unless
// the memory budget was the reason, the connection ends.
func (s *Session) dropReply(at int) error {
	err := s.Out.Err()
	if s.Out.Rewind(at); err != nil {
		return err
	}
	s.conn.closing, s.output.overflowed = true, true
	return errReplyLarge
}

// overflowed handles the overflow of the reply to command i of a share, which began at at. It returns an error if the run must not be committed.
// A write that shares its run with other commands is tried again as the first of a run, so that they are not refused with it.
func (part *batchPart) overflowed(i, at int, others bool) error {
	s, p := part.session, &part.plan[i]
	switch {
	case part.isMulti:
		return s.dropReply(part.replyStart)
	case p.kind != kindData || p.flags&family.FlagWrite == 0:
		s.refuseReply(at, p.flags)
		p.failed = true
		return nil
	}
	part.done, p.end = i+1, at
	if !others && i == 0 {
		return s.dropReply(at)
	}
	s.Out.Rewind(at)
	if others {
		return errSplit
	}
	return errRestartBatch
}

// retainKeys is for how many keys a scratch keeps room from one run to the next.
const retainKeys = 16 << 10

// trim lets go of what a run of very many keys has made large.
func (sc *scratch) trim() {
	if cap(sc.hashes) > retainKeys || cap(sc.positions) > retainKeys {
		sc.hashes, sc.positions = nil, nil
	}
}

// Abandon lets go of the buffers, the transaction and the subscriptions of a session that will execute nothing more.
func (s *Session) Abandon() {
	s.unsubscribeAll()
	s.discardMulti()
	s.Slim()
}

// makeRoomForError lets the error of a failed run be written, if a reply had overflowed before the run failed.
func (s *Session) makeRoomForError() {
	if s.Out.Overflowed() {
		_ = s.dropReply(s.Out.Len()) // the run's own error is the answer
	}
}
