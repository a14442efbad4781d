package command

import (
	"bytes"

	"github.com/atolldb/atoll/datanode/command/family"
)

// outputState controls how the replies in Session.Out reach the client.
type outputState struct {
	replySettings
	bytesMax int          // The most that Out may hold; 0 is unlimited.
	flush    func() error // Sends the buffered replies. Execute sets it.
	// flushed is the length of Out after the last flush in this pipeline. It is 0 unless the flush function leaves the
	// bytes in Out.
	flushed    int
	overflowed bool // A reply was too large, and that has not been logged yet.
	sendsFile  bool // See Session.SendsFile.
}

// replySettings is the state of CLIENT REPLY.
type replySettings struct {
	mode     replyMode
	skipNext bool // The current request has called CLIENT REPLY SKIP.
	// filtered is true if the current request is a transaction that has discarded its suppressed replies itself.
	filtered bool
}

// replyMode says whether the current command gets a reply. A handoff sends its value.
type replyMode uint8

const (
	replyOn replyMode = iota
	replyOff
	_
	replySkipping // Only the current command gets no reply.
)

// RepliesSuppressed reports whether CLIENT REPLY currently suppresses replies.
func (s *Session) RepliesSuppressed() bool { return s.output.mode != replyOn }

// finishReplies is called when commands have been answered, with the offset of their replies and the flags of the first
// command. It replaces replies that were too large, and applies CLIENT REPLY.
func (s *Session) finishReplies(start int, flags family.Flags) {
	if s.Out.Overflowed() {
		s.replaceOversizedReply(start, flags)
	}
	s.request.markPartialFailure(s.Out, start)
	s.applyReplyMode(start)
}

// applyReplyMode discards the replies after offset start if CLIENT REPLY suppresses them, and advances the SKIP mode.
func (s *Session) applyReplyMode(start int) {
	replies := &s.output.replySettings
	if s.RepliesSuppressed() && !replies.filtered {
		s.Out.Truncate(start)
	}
	switch {
	case replies.mode == replyOff:
		*replies = replySettings{mode: replyOff}
	case replies.skipNext:
		*replies = replySettings{mode: replySkipping}
	default:
		*replies = replySettings{}
	}
}

// suppressQueuedReply discards the reply to a transaction's command, which begins at offset start. As in Redis, CLIENT REPLY takes
// effect in the middle of EXEC's array, which then has fewer elements than it announces. Subscriptions are confirmed in any mode.
func (s *Session) suppressQueuedReply(p *planned, start int) {
	const subscription = family.FlagPubSub | family.FlagSubscribed
	s.output.filtered = true
	if p.flags&subscription != subscription || p.failed {
		s.Out.Truncate(start)
	}
}

// hasErrorAt reports whether an error reply begins at offset start.
func (s *Session) hasErrorAt(start int) bool {
	return s.Out.Len() > start && s.Out.Bytes()[start] == '-'
}

// flushBeforeWait sends the buffered replies before a command begins to wait. The caller must have released its
// StoreHandle, because a slow client would otherwise delay a change of the node's role.
func (s *Session) flushBeforeWait() {
	if s.Out.Len() > s.output.flushed && !s.holdsQueuedReplies() && s.output.flush() != nil {
		s.conn.drop = true
	}
	s.output.flushed = s.Out.Len()
}

// holdsQueuedReplies reports whether the buffered replies must be sent together with EXEC's, because the transaction has CLIENT REPLY.
// Such a client can't count its replies. Redisson takes whatever one read returns as all of them, and Redis sends them in one write.
func (s *Session) holdsQueuedReplies() bool {
	return s.multi.traits&family.TraitReplyMode != 0 && !s.RepliesSuppressed() && s.PushQueue() == nil
}

// flushUpTo sends the buffered replies before offset end, and returns how far the remaining replies have moved towards the
// start of the buffer. A session with out-of-band messages sends nothing, because these would overtake the remaining
// replies.
func (s *Session) flushUpTo(end int) (moved int) {
	if end <= s.output.flushed || s.PushQueue() != nil || s.Out.Overflowed() {
		return 0
	}
	if s.RepliesSuppressed() { // A transaction may have just turned them off: see holdsQueuedReplies.
		return 0
	}
	rest := bytes.Clone(s.Out.Bytes()[end:])
	s.Out.Truncate(end)
	s.flushBeforeWait()
	moved = end - s.Out.Len()
	if s.Out.Raw(rest); s.Out.Overflowed() {
		s.conn.drop = true
	}
	return moved
}

// replaceOversizedReply replaces an oversized reply with an error. at is the offset at which the reply begins. If the command may
// have had an effect, the error is MAYBE (outcome unknown). The connection is then closed, because later replies might
// not fit either. It stays open only if the command was a read and the namespace's memory budget caused the overflow.
func (s *Session) replaceOversizedReply(at int, flags family.Flags) {
	const effects = family.FlagWrite | family.FlagShared | family.FlagAdmin | family.FlagNetwork | family.FlagScript | family.FlagInMulti
	if flags&family.FlagReadOnly != 0 || flags&effects == 0 {
		s.Out.ReplaceTailWithError(at, ErrorText(s.dropOversizedReply(at)))
		return
	}
	s.Out.ReplaceTailWithError(at, string(errReplyLost))
	s.conn.closing, s.output.overflowed = true, true
}

// logOverflowed logs that the session is closing because of an oversized reply, if that is the case.
func (e *Executor) logOverflowed(s *Session) {
	if s.output.overflowed {
		s.output.overflowed = false
		e.log.Warn("closing a connection: a reply exceeds output-max or client-memory", "session", s.ID, "remote_addr", s.Peer.Remote)
	}
}
