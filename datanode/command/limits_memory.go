package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
)

// Budget returns the node's memory budget.
func (e *Executor) Budget() *budget.Node { return e.budget }

// MemoryAccount returns the memory budget account of the session's namespace, or nil if the session has no namespace.
func (s *Session) MemoryAccount() *budget.Account {
	if s.ns.state == nil {
		return nil
	}
	return s.ns.state.memory
}

const (
	// argBytes is charged for each argument of a command that has more than argsFree arguments. It covers what most
	// commands build from their arguments: parsed numbers, IDs and sets of names. A command that needs more charges the
	// rest itself.
	argBytes = 64
	argsFree = 256
)

// ErrClientMemory is the last reply on a connection whose buffers would exceed the client-memory limit.
const ErrClientMemory = Error("LIMIT client-memory: the buffers of all clients hold too much, nothing of the command was executed, the connection ends")

// reserveBufferMemory charges n bytes of connection buffers to client-memory before the session allocates them. If that exceeds the
// limit, it returns false, and the connection closes after the reply. Small amounts are charged later, with the
// session's other buffers.
func (s *Session) reserveBufferMemory(n int) bool {
	if n < budget.Free {
		return true
	}
	ok := s.Out.RequestMemory(n)
	s.conn.closing = s.conn.closing || !ok
	return ok
}

// dropOversizedReply discards a reply that didn't fit into the reply buffer. at is the offset at which the reply begins.
// dropOversizedReply returns the error to send instead, which is only suitable for a command that has changed no data. It also
// marks the connection for closing, unless the namespace's memory budget caused the overflow.
func (s *Session) dropOversizedReply(at int) error {
	err := s.Out.Err()
	if s.Out.Rewind(at); err != nil {
		return err
	}
	s.conn.closing, s.output.overflowed = true, true
	return errReplyLarge
}

// handleOverflow handles a reply that didn't fit into the reply buffer. i is the index of the command in part, and at is
// the offset at which the reply begins. An error means that the batch must not be committed. A write that shares its
// batch with other commands is retried at the start of a new batch, so that the other commands don't fail with it.
func (part *batchPart) handleOverflow(i, at int, others bool) error {
	s, p := part.session, &part.plan[i]
	switch {
	case part.isMulti && others:
		if err := s.dropOversizedReply(part.replyStart); s.conn.closing { // Otherwise the transaction is tried again by itself.
			part.finalErr = err
		}
		return errSplit
	case part.isMulti:
		return s.dropOversizedReply(part.replyStart)
	case p.kind != kindData || p.flags&family.FlagWrite == 0:
		s.replaceOversizedReply(at, p.flags)
		p.failed = true
		return nil
	}
	part.done, p.end = i+1, at
	if !others && i == 0 {
		return s.dropOversizedReply(at)
	}
	s.Out.Rewind(at)
	if others {
		return errSplit
	}
	return errRestartBatch
}

// retainKeys is the largest number of keys whose buffers are retained from one batch to the next.
const retainKeys = 16 << 10

// trimKeyBuffers frees the key buffers if a batch has grown them beyond retainKeys.
func (sc *scratch) trimKeyBuffers() {
	if cap(sc.hashes) > retainKeys || cap(sc.positions) > retainKeys {
		sc.hashes, sc.positions = nil, nil
	}
}

// Abandon frees the buffers, the open transaction and the subscriptions of a session that will execute no more
// commands.
func (s *Session) Abandon() {
	s.pubsub.Reset()
	s.discardMulti()
	s.FreeBuffers()
}

// clearReplyOverflow clears an earlier overflow of the reply buffer, so that a failed batch's error can be written.
func (s *Session) clearReplyOverflow() {
	if s.Out.Overflowed() {
		_ = s.dropOversizedReply(s.Out.Len()) // The client gets the batch's error instead.
	}
}
